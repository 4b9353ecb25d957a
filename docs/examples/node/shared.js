// Appends to one stream with three clients, and reads it as a Redis stream. First:
//     gomsgctl topic create orders --redis-stream
import amqp from "amqplib";
import { Kafka, logLevel } from "kafkajs";
import { createClient } from "redis";

const client = await createClient({ url: "redis://127.0.0.1:6379" }).connect();
await client.xAdd("orders", "*", { value: "by XADD" });

const kafka = new Kafka({ brokers: ["127.0.0.1:9092"], logLevel: logLevel.ERROR });
const producer = kafka.producer();
await producer.connect();
await producer.send({ topic: "orders", messages: [{ value: "by Produce" }] });

const connection = await amqp.connect("amqp://guest:guest@127.0.0.1:5672");
const channel = await connection.createConfirmChannel();
await channel.assertQueue("orders", { durable: true, arguments: { "x-queue-type": "stream" } });
channel.sendToQueue("orders", Buffer.from("by basic.publish"));
await channel.waitForConfirms();

for (const { message } of await client.xRange("orders", "-", "+")) console.log(message.value);
await Promise.all([client.close(), producer.disconnect(), connection.close()]);
