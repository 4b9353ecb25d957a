// ioredis through Sentinel: writes two keys per number with MSET, MULTI or a script.
const { Redis } = require("ioredis");
const { addresses, name, lanes, pause, error, run } = require("./steady.js");

const SCRIPT = "redis.call('SET', KEYS[1], ARGV[1]); return redis.call('SET', KEYS[2], ARGV[1])";
const client = new Redis({
  sentinels: addresses,
  name,
  db: Number(lanes[0]),
  failoverDetector: true,
  sentinelCommandTimeout: 1000,
}).on("error", error);

async function write(n) {
  await pause(50);
  const [a, b] = ["a:" + n, "b:" + n];
  if (n % 3 === 0) {
    await client.mset(a, n, b, n);
  } else if (n % 3 === 1) {
    for (const [failure] of await client.multi().set(a, n).set(b, n).exec()) if (failure) throw failure;
  } else {
    await client.eval(SCRIPT, 2, a, b, n);
  }
}

run(write, async (count, found) => {
  for (let n = 0; n < count; n++)
    if ((await client.mget("a:" + n, "b:" + n)).every((value) => value === String(n))) found(n);
});
