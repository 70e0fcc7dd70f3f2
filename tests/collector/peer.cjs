// SPDX-License-Identifier: Apache-2.0
// A publisher and an API, which OpenTelemetry's SDK instruments. Both export their spans to COLLECTOR.
//     peer.cjs COLLECTOR publish AMQP_URL ID     publishes one order
//     peer.cjs COLLECTOR serve PORT STATUS…      returns these statuses, one for each request
const {OTLPTraceExporter} = require("@opentelemetry/exporter-trace-otlp-http");
const {registerInstrumentations} = require("@opentelemetry/instrumentation");
const {AmqplibInstrumentation} = require("@opentelemetry/instrumentation-amqplib");
const {HttpInstrumentation} = require("@opentelemetry/instrumentation-http");
const {NodeTracerProvider, SimpleSpanProcessor} = require("@opentelemetry/sdk-trace-node");

const [collector, role, ...parameters] = process.argv.slice(2);
const exporter = new OTLPTraceExporter({url: `${collector}/v1/traces`, timeoutMillis: 90000});
new NodeTracerProvider({spanProcessors: [new SimpleSpanProcessor(exporter)]}).register();
registerInstrumentations({instrumentations: [new HttpInstrumentation(), new AmqplibInstrumentation()]});

async function publish(url, messageId) {
    const connection = await require("amqplib").connect(url), channel = await connection.createConfirmChannel();
    await new Promise(resolve => channel.sendToQueue("orders", Buffer.from("{}"), {messageId}, resolve));
    await connection.close();
}

function serve(port, ...statuses) {
    require("node:http").createServer((request, response) => {
        request.resume();
        response.writeHead(Number(statuses.shift()), {Connection: "close"}).end();
    }).listen(Number(port), "127.0.0.1");
}

({publish, serve})[role](...parameters);
