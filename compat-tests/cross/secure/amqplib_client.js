// amqplib with each of its mechanisms; `run` says the rest.
const amqp = require("amqplib");
const assert = require("assert");
const crypto = require("crypto");
const fs = require("fs");

const { AMQP, PASSWORD, TLS, TOKEN } = process.env;
const file = (name) => fs.readFileSync(`${TLS}/${name}`);
const connect = (way) => amqp.connect(`amqps://${AMQP}`, { ca: [file("ca.crt")], ...way });
const ways = {
  PLAIN: { credentials: amqp.credentials.plain("ada", PASSWORD) },
  AMQPLAIN: { credentials: amqp.credentials.amqplain("ada", PASSWORD) },
  token: { credentials: amqp.credentials.plain("", TOKEN) },
  EXTERNAL: { credentials: amqp.credentials.external(), cert: file("ada.crt"), key: file("ada.key") },
};

async function main() {
  const body = crypto.randomBytes(900000);

  for (const [name, way] of Object.entries(ways)) {
    const connection = await connect(way);
    const channel = await connection.createConfirmChannel();

    for (let i = 0; i < 4; i++) { // some are another node's
      const { queue } = await channel.assertQueue(`amqplib-${name}${i}`);

      channel.sendToQueue(queue, body, { userId: "ada" });
      await channel.waitForConfirms();
      const message = await new Promise((got) => channel.consume(queue, got, { noAck: true }));
      assert(message.content.equals(body));
    }
    if (name === "token") await connection.updateSecret(Buffer.from(TOKEN), "renewed");
    await connection.close();
    console.log("ok amqplib", name);
  }
  await assert.rejects(connect({ credentials: amqp.credentials.plain("ada", "wrong") }), /ACCESS.REFUSED/);
}

main().catch((e) => {
  console.error(e);
  process.exit(1);
});
