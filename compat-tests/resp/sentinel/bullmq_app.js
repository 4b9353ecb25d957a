// BullMQ through Sentinel. The check for stalled jobs requeues a job whose fetch reply was lost.
const { Queue, Worker } = require("bullmq");
const { addresses, name, lanes, pause, say, error, run } = require("./steady.js");

const connection = {
  sentinels: addresses,
  name,
  db: Number(lanes[0]),
  failoverDetector: true,
  sentinelCommandTimeout: 1000,
  maxRetriesPerRequest: null,
};

if (process.argv.at(-1) === "worker") {
  new Worker("jobs", async (job) => say("ran", job.data.n), { connection }).on("error", error);
} else {
  const queue = new Queue("jobs", { connection }).on("error", error);
  const write = async (n) => {
    await pause(100);
    await queue.add("note", { n });
  };
  run(write, () => {});
}
