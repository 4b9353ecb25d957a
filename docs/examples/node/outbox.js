// Sets a key and publishes a message, both or neither; then takes the message from its queue.
import amqp from "amqplib";
import { createClient } from "redis";

const connection = await amqp.connect("amqp://guest:guest@127.0.0.1:5672");
const channel = await connection.createChannel();
await channel.assertQueue("mail", { durable: true });

const client = await createClient({ url: "redis://127.0.0.1:6379" }).connect();
await client.multi()
  .set("order:1", "paid")
  .addCommand(["GOMSG", "PUBLISH", "", "mail", "order 1 is paid"])
  .exec();

const mail = await new Promise((take) => channel.consume("mail", take));
console.log(mail.content.toString());
channel.ack(mail);
await channel.close();
await Promise.all([client.close(), connection.close()]);
