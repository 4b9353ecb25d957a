// Learns from a durable queue that a key has expired. First:
//     gomsgctl cdc create --match 'session:*' --exchange sessions
import amqp from "amqplib";
import { createClient } from "redis";

const connection = await amqp.connect("amqp://guest:guest@127.0.0.1:5672");
const channel = await connection.createChannel();
await channel.assertQueue("logouts", { durable: true }); // it keeps events while nobody listens
await channel.bindQueue("logouts", "sessions", "expired.session.*");

const client = await createClient({ url: "redis://127.0.0.1:6379" }).connect();
await client.pSetEx("session:42", 100, "Ada");

const event = await new Promise((take) => channel.consume("logouts", take));
console.log(event.fields.routingKey);
channel.ack(event);
await channel.close();
await Promise.all([client.close(), connection.close()]);
