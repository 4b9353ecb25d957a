// Sets a key, and reads that change from a topic. First:
//     gomsgctl cdc create --match 'user:*' --topic users
import { Kafka, logLevel } from "kafkajs";
import { createClient } from "redis";

const client = await createClient({ url: "redis://127.0.0.1:6379" }).connect();
await client.set("user:1", "Ada");

const kafka = new Kafka({ brokers: ["127.0.0.1:9092"], logLevel: logLevel.ERROR });
const consumer = kafka.consumer({ groupId: "search", maxWaitTimeInMs: 500 });
await consumer.connect();
await consumer.subscribe({ topic: "users", fromBeginning: true });
const { message } = await new Promise((take) => consumer.run({ eachMessage: async (e) => take(e) }));
const { after } = JSON.parse(message.value);
console.log(after.key, "is now", after.value);
await Promise.all([client.close(), consumer.disconnect()]);
