// node bullmq.cjs HOST PORT CLIENTS SECONDS: each client adds a job, and the next one when a worker has completed that.
// Prints the jobs a second, and their times from the adding to the completion.
const { Queue, Worker } = require("bullmq");

const WARM_UP_MS = 500; // for the compiler of JavaScript, and the first run of each script
const [host, port, clients, seconds] = process.argv.slice(2);
const connection = { host, port: Number(port) };
const name = `bench-${process.pid}`;
const waiting = new Map();

function fail(error) {
  console.error(error.message);
  process.exit(1);
}

async function main() {
  const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: true } }).on("error", fail);
  const worker = new Worker(name, async () => {}, { connection, concurrency: Number(clients) }).on("error", fail);
  worker.on("completed", (job) => waiting.get(job.data.client)());
  await worker.waitUntilReady();
  const begin = performance.now() + WARM_UP_MS;
  const end = begin + 1000 * Number(seconds);
  const times = [];

  async function produce(client) {
    for (let added = performance.now(); added < end || !times.length; added = performance.now()) {
      await Promise.all([new Promise((resolve) => waiting.set(client, resolve)), queue.add("job", { client })]);
      if (performance.now() >= begin) times.push(performance.now() - added);
    }
  }

  await Promise.all(Array.from({ length: Number(clients) }, (_, client) => produce(client)));
  const rps = (1000 * times.length) / (performance.now() - begin);
  times.sort((a, b) => a - b);
  const [p50_ms, p99_ms] = [0.5, 0.99].map((share) => times[Math.floor(share * times.length)]);
  console.log(JSON.stringify({ rps, p50_ms, p99_ms, requests: times.length }));
  process.exit(0);
}

main().catch(fail);
