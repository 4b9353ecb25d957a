// Sets two keys by a Kafka transaction, and reads them. First:
//     gomsgctl topic create prices
//     gomsgctl sink create prices
import { setTimeout } from "node:timers/promises";
import { Kafka, logLevel } from "kafkajs";
import { createClient } from "redis";

const kafka = new Kafka({ brokers: ["127.0.0.1:9092"], logLevel: logLevel.ERROR });
const producer = kafka.producer({ transactionalId: "pricing" });
await producer.connect();
const transaction = await producer.transaction();
const messages = [{ key: "{price}:tea", value: "3" }, { key: "{price}:cake", value: "4" }];
await transaction.send({ topic: "prices", messages });
await transaction.commit();

const client = await createClient({ url: "redis://127.0.0.1:6379" }).connect();
const keys = ["{price}:tea", "{price}:cake"];
while ((await client.exists(keys)) < 2) await setTimeout(10); // the keys follow the commit
console.log(...(await client.mGet(keys)));
await Promise.all([client.close(), producer.disconnect()]);
