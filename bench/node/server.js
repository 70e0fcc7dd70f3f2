// SPDX-License-Identifier: Apache-2.0
// HTTP to a queue with amqplib: a request is answered with 202 once the broker has confirmed its message.
// usage: node server.js AMQP-URL QUEUE; prints its port; SIGTERM ends it.
'use strict';

const http = require('http');
const { randomUUID } = require('crypto');
const amqp = require('amqplib');

async function main(amqpUrl, queue) {
  const connection = await amqp.connect(amqpUrl, { noDelay: true }); // Celadon and librabbitmq set TCP_NODELAY too
  const channel = await connection.createConfirmChannel();
  await channel.checkQueue(queue);
  channel.on('return', () => { throw new Error('a message has come back'); });

  const server = http.createServer((request, response) => {
    const pieces = [];
    request.on('data', (piece) => pieces.push(piece));
    request.on('end', () => {
      const messageId = randomUUID();
      const properties = { persistent: true, mandatory: true, messageId, contentType: request.headers['content-type'] };
      channel.publish('', queue, Buffer.concat(pieces), properties, (error) => {
        const answer = JSON.stringify({ id: messageId });
        response.writeHead(error ? 503 : 202, { 'Content-Type': 'application/json', 'Content-Length': answer.length });
        response.end(answer);
      });
    });
  });
  server.listen(0, '127.0.0.1', () => console.log(server.address().port));
  process.once('SIGTERM', () => process.exit(0));
}

main(...process.argv.slice(2));
