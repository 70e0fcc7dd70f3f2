// SPDX-License-Identifier: Apache-2.0
// Publish each line of standard input with amqplib, and wait for the confirms: publish_lines.cjs URL QUEUE
const amqp = require("amqplib");
const fs = require("node:fs");

async function main(url, queue) {
  const connection = await amqp.connect(url);
  const channel = await connection.createConfirmChannel();
  for (const line of fs.readFileSync(0, "utf8").split("\n")) {
    channel.sendToQueue(queue, Buffer.from(line), {persistent: true});
  }
  await channel.waitForConfirms();
  await connection.close();
}

main(...process.argv.slice(2));
