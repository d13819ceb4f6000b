// Adds and works off jobs through Sentinels until it is ended, and prints each write that was acknowledged.
const { Queue, Worker } = require("bullmq");

const sentinels = process.env.SENTINELS.split(",").map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const connection = { sentinels, name: "old", maxRetriesPerRequest: null };
const queue = new Queue("move", { connection, streams: { events: { maxLen: Number(process.env.ENTRIES) } } });
const worker = new Worker("move", async () => 1, { connection, concurrency: 4 });
for (const one of [queue, worker]) one.on("error", () => {});
worker.on("completed", (job) => console.log("finishedOn", job.id));

(async () => {
  for (;;) {
    await queue.add("job", {}).then((job) => console.log("name", job.id), () => console.log("refused"));
    await new Promise((resolve) => setTimeout(resolve, 30));
  }
})();
