// SPDX-License-Identifier: Apache-2.0
// Queue to HTTP with amqplib and undici: POST each message as it is, acknowledge it when the answer is a 2xx, and requeue it otherwise.
// usage: node bridge.js AMQP-URL QUEUE HTTP-URL CONCURRENCY PREFETCH [ORDER-KEY]; SIGTERM ends it. No more requests run at once than
// there are connections; undici lets the others wait. ORDER-KEY names a member of the body: messages with the same value are
// posted in order, and a failed request is retried immediately.
// --parse also does the work of a bridge: it parses the JSON, opens oslo.messaging's envelope, and removes the token.
// --pick MEMBER posts only that member of the body.
'use strict';

const amqp = require('amqplib');
const { Pool } = require('undici');
const { parseArgs } = require('node:util');

const { values: options, positionals } = parseArgs({
  options: { parse: { type: 'boolean' }, pick: { type: 'string' } },
  allowPositionals: true,
});

function requestBody(content) {
  if (!options.parse && !options.pick) return content;
  const body = JSON.parse(content);
  if (options.pick) return JSON.stringify({ [options.pick]: body[options.pick] });
  if (!body['oslo.message']) return content;
  const notification = JSON.parse(body['oslo.message']);
  if (!notification._context_auth_token) return body['oslo.message'];
  notification._context_auth_token = null;
  return JSON.stringify(notification);
}

async function main(amqpUrl, queue, httpUrl, concurrency, prefetch, orderKey) {
  const { origin, pathname } = new URL(httpUrl);
  const pool = new Pool(origin, { connections: concurrency, pipelining: 1 });
  const connection = await amqp.connect(amqpUrl, { noDelay: true }); // Celadon and librabbitmq set TCP_NODELAY too
  const channel = await connection.createChannel();

  async function post(message) {
    const response = await pool.request({
      path: pathname,
      method: 'POST',
      body: requestBody(message.content),
      headers: { 'content-type': 'application/json' },
    });
    await response.body.dump();
    return response.statusCode >= 200 && response.statusCode <= 299;
  }

  async function deliverUnordered(message) {
    if (await post(message)) {
      channel.ack(message);
    } else {
      channel.nack(message);
    }
  }

  const lastDeliveries = new Map(); // by key
  function deliverInOrder(message) {
    const key = JSON.parse(message.content)[orderKey];
    lastDeliveries.set(key, Promise.resolve(lastDeliveries.get(key)).then(async () => {
      while (!await post(message));
      channel.ack(message);
    }));
  }

  const deliver = orderKey ? deliverInOrder : deliverUnordered;
  process.once('SIGTERM', async () => {
    await channel.cancel(consumerTag);
    await pool.close();
    await channel.close();
    await connection.close();
  });
  await channel.prefetch(prefetch);
  const { consumerTag } = await channel.consume(queue, deliver); // a request without a response ends the process: a benchmark has nothing to rescue
  console.log('consuming');
}

const [amqpUrl, queue, httpUrl, concurrency, prefetch, orderKey] = positionals;
main(amqpUrl, queue, httpUrl, Number(concurrency), Number(prefetch), orderKey);
