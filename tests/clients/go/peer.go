// SPDX-License-Identifier: Apache-2.0

// Usage: peer URL. A client with amqp091-go, as test_clients.py describes it.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const directReplyTo = "amq.rabbitmq.reply-to"

type order struct {
	Item  string `json:"item"`
	Cents int64  `json:"cents"`
}

type command struct {
	Verb, Target string
	Order        order
}

type report map[string]any

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func printReport(r report) {
	fmt.Println(string(must(json.Marshal(r))))
}

func encode(o order) amqp.Publishing {
	return amqp.Publishing{ContentType: "application/json", ContentEncoding: "utf-8", Body: must(json.Marshal(o))}
}

func decode(body []byte) (o order) {
	check(json.Unmarshal(body, &o))
	return o
}

func publish(channel *amqp.Channel, queue string, message amqp.Publishing) {
	check(channel.PublishWithContext(context.Background(), "", queue, false, false, message))
}

func consume(channel *amqp.Channel, queue string) <-chan amqp.Delivery {
	return must(channel.Consume(queue, "", true, false, false, false, nil))
}

func serve(channel *amqp.Channel, requests <-chan amqp.Delivery) {
	for request := range requests {
		o := decode(request.Body)
		reply := encode(order{o.Item, 2 * o.Cents})
		if o.Cents < 0 {
			reply = amqp.Publishing{Headers: amqp.Table{"x-celadon-status": 500}}
		}
		reply.CorrelationId = request.CorrelationId
		publish(channel, request.ReplyTo, reply)
	}
}

func send(channel *amqp.Channel, c command) report {
	message := encode(c.Order)
	message.Headers = amqp.Table{
		"int8": int8(-1), "byte": byte(200), "int16": int16(-2), "int64": int64(1) << 60, "float": float32(1.5), "bool": true,
		"nil": nil, "bytes": []byte{0xff}, "decimal": amqp.Decimal{Scale: 2, Value: 150}, "time": time.Unix(1e9, 0),
		"list": []any{1, "a"}, "table": amqp.Table{"a": 1}, "shop": "acme",
	}
	publish(channel, c.Target, message)
	return report{"headers": fmt.Sprint(message.Headers)}
}

func receive(channel *amqp.Channel, c command) report {
	message := <-consume(channel, c.Target)
	for name := range message.Headers {
		if strings.HasPrefix(name, "x-") || name == "traceparent" {
			delete(message.Headers, name)
		}
	}
	return report{"order": decode(message.Body), "headers": fmt.Sprint(message.Headers)}
}

func call(channel *amqp.Channel, c command) report {
	replies := consume(channel, directReplyTo)
	request := encode(c.Order)
	request.ReplyTo, request.CorrelationId = directReplyTo, "call-1"
	publish(channel, c.Target, request)
	reply := <-replies
	if reply.CorrelationId != request.CorrelationId {
		return report{"error": "wrong correlation id"}
	}
	if status := fmt.Sprint(reply.Headers["x-celadon-status"]); status != "200" {
		return report{"error": "HTTP " + status}
	}
	return report{"order": decode(reply.Body)}
}

func post(_ *amqp.Channel, c command) report {
	response := must(http.Post(c.Target, "application/json", strings.NewReader(string(encode(c.Order).Body))))
	defer response.Body.Close()
	return report{"status": response.StatusCode, "body": string(must(io.ReadAll(response.Body)))}
}

func main() {
	verbs := map[string]func(*amqp.Channel, command) report{"send": send, "receive": receive, "call": call, "post": post}
	connection := must(amqp.Dial(os.Args[1]))
	service := must(connection.Channel())
	go serve(service, consume(service, "prices"))
	printReport(report{})
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var c command
		check(input.Decode(&c))
		channel := must(connection.Channel())
		result := verbs[c.Verb](channel, c)
		check(channel.Close())
		printReport(result)
	}
}
