// Appends an event to a topic, and reads the next one as a member of a group.
import { Kafka, logLevel } from "kafkajs";

const kafka = new Kafka({ brokers: ["127.0.0.1:9092"], logLevel: logLevel.ERROR });
const producer = kafka.producer();
const consumer = kafka.consumer({ groupId: "readers", maxWaitTimeInMs: 500 });
await Promise.all([producer.connect(), consumer.connect()]);
await producer.send({ topic: "events", messages: [{ key: "greeting", value: "event from Node" }] });
await consumer.subscribe({ topic: "events", fromBeginning: true });
const { message } = await new Promise((take) => consumer.run({ eachMessage: async (e) => take(e) }));
console.log(message.value.toString());
await Promise.all([producer.disconnect(), consumer.disconnect()]);
