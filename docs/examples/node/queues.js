// Puts a job into a durable queue, takes it out and acknowledges it.
import amqp from "amqplib";

const connection = await amqp.connect("amqp://guest:guest@127.0.0.1:5672");
const channel = await connection.createConfirmChannel();
await channel.assertQueue("work", { durable: true });
channel.sendToQueue("work", Buffer.from("job from Node"), { persistent: true });
await channel.waitForConfirms(); // the job is safe
const job = await new Promise((take) => channel.consume("work", take));
console.log(job.content.toString());
channel.ack(job);
await channel.close();
await connection.close();
