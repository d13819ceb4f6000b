// node jobs.cjs PORT: BullMQ with 40 jobs a second, which it keeps when they are done, until it is killed.
const { Queue, Worker } = require("bullmq");

const connection = { host: "127.0.0.1", port: Number(process.argv[2]) };
const queue = new Queue("zqsecret", { connection });
const worker = new Worker("zqsecret", async (job) => job.data.text.length, { connection, concurrency: 5 });
worker.once("completed", () => console.log("ready"));
setInterval(() => queue.add("zqsecret", { text: "zqsecret".repeat(120) }), 25);
