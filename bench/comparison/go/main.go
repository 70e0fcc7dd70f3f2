// SPDX-License-Identifier: Apache-2.0

// The program that a team would write instead of installing a bridge.
//
//	consumer outbound|inbound AMQP-URL QUEUE HTTP-PORT CONCURRENCY
//
// RabbitMQ dead-letters a rejected message to a delay queue, and from there back to QUEUE.
package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const bodyBytesMax = 1 << 20

// connect runs use with a new channel after each loss of the connection.
func connect(url string, use func(*amqp.Channel) error) {
	for ; ; time.Sleep(time.Second) {
		connection, err := amqp.Dial(url)
		if err == nil {
			var channel *amqp.Channel
			if channel, err = connection.Channel(); err == nil {
				err = use(channel)
			}
			connection.Close()
		}
		log.Print(err)
	}
}

func post(client *http.Client, url string, delivery *amqp.Delivery) error {
	request, err := http.NewRequest("POST", url, bytes.NewReader(delivery.Body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", delivery.ContentType)
	request.Header.Set("Idempotency-Key", delivery.MessageId)
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	io.Copy(io.Discard, response.Body)
	if response.StatusCode >= 300 {
		return errors.New(response.Status)
	}
	return nil
}

func runOutbound(broker, queue, url string, concurrency int) {
	transport := &http.Transport{MaxIdleConnsPerHost: concurrency, WriteBufferSize: 32 << 10}
	client := &http.Client{Timeout: 30 * time.Second, Transport: transport}
	connect(broker, func(channel *amqp.Channel) error {
		if err := channel.Qos(2*concurrency, 0, false); err != nil {
			return err
		}
		deliveries, err := channel.Consume(queue, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		log.Print("READY")
		var senders sync.WaitGroup
		senders.Add(concurrency)
		for i := 0; i < concurrency; i++ {
			go func() {
				defer senders.Done()
				for delivery := range deliveries {
					if err := post(client, url, &delivery); err != nil {
						log.Printf("event %s is retried later: %v", delivery.MessageId, err)
						delivery.Reject(false)
					} else {
						delivery.Ack(false)
					}
				}
			}()
		}
		senders.Wait()
		return amqp.ErrClosed
	})
}

type publisher struct {
	channel  *amqp.Channel
	returned sync.Map      // the ids of unroutable messages
	barrier  chan struct{} // a send succeeds when all earlier returns are recorded
	closed   chan struct{}
}

func (p *publisher) recordReturns(returns chan amqp.Return) error {
	defer close(p.closed)
	for {
		select {
		case message, isOpen := <-returns:
			if !isOpen {
				return amqp.ErrClosed
			}
			p.returned.Store(message.MessageId, true)
		case <-p.barrier:
		}
	}
}

// publish returns whether the queue has stored the message.
func (p *publisher) publish(queue string, message amqp.Publishing) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	confirm, err := p.channel.PublishWithDeferredConfirmWithContext(ctx, "", queue, true, false, message)
	if err != nil {
		return false
	}
	isConfirmed, _ := confirm.WaitContext(ctx)
	select { // a return precedes its confirm
	case p.barrier <- struct{}{}:
	case <-p.closed:
	}
	_, isReturned := p.returned.LoadAndDelete(message.MessageId)
	return isConfirmed && !isReturned
}

func runInbound(broker, queue, address string) {
	var current atomic.Pointer[publisher]
	var lastID atomic.Int64
	lastID.Store(time.Now().UnixNano())
	go connect(broker, func(channel *amqp.Channel) error {
		if err := channel.Confirm(false); err != nil {
			return err
		}
		p := &publisher{channel: channel, barrier: make(chan struct{}), closed: make(chan struct{})}
		returns := channel.NotifyReturn(make(chan amqp.Return))
		current.Store(p)
		log.Print("READY")
		return p.recordReturns(returns)
	})
	http.HandleFunc("/events", func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength < 0 || r.ContentLength > bodyBytesMax {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		message := amqp.Publishing{Body: make([]byte, r.ContentLength), ContentType: r.Header.Get("Content-Type"),
			MessageId: strconv.FormatInt(lastID.Add(1), 16), DeliveryMode: amqp.Persistent}
		if _, err := io.ReadFull(r.Body, message.Body); err != nil {
			w.WriteHeader(http.StatusBadRequest)
		} else if p := current.Load(); p != nil && p.publish(queue, message) {
			w.WriteHeader(http.StatusAccepted)
		} else {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	log.Fatal(http.ListenAndServe(address, nil))
}

func main() {
	direction, broker, queue, address := os.Args[1], os.Args[2], os.Args[3], "127.0.0.1:"+os.Args[4]
	concurrency, err := strconv.Atoi(os.Args[5])
	if err != nil {
		log.Fatal(err)
	}
	if direction == "inbound" {
		runInbound(broker, queue, address)
	} else {
		runOutbound(broker, queue, "http://"+address+"/events", concurrency)
	}
}
