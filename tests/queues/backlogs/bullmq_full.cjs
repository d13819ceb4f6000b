// BullMQ at the memory limit: prints what queues.md and eviction.md say of it.
const { once } = require("events");
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");

const JOBS = 2000;
const options = { connection: { host: "127.0.0.1", port: Number(process.env.CELL), maxRetriesPerRequest: null } };

async function until(condition) {
  while (!(await condition())) await new Promise((resolve) => setTimeout(resolve, 50));
}

async function main(queue) {
  const client = new Redis(options.connection);
  const say = async (what) => console.log(what, await queue.getWaitingCount(), await queue.getCompletedCount());
  await queue.addBulk(Array.from({ length: JOBS }, () => ({ name: "job", data: "x".repeat(2000) })));

  await client.config("SET", "maxmemory", "2mb");
  const refused = new Worker("jobs", async () => {}, options).on("error", () => {});
  const [error] = await once(refused, "error");
  await say(/OOM/.test(error.message) ? "OOM" : error.message);
  await refused.close(true);

  await client.config("SET", "maxmemory", "1gb");
  const worker = new Worker("jobs", async () => {}, { ...options, concurrency: 100 });
  await until(async () => (await queue.getCompletedCount()) === JOBS);
  await worker.close();
  await say("drained");

  let runs = 0;
  const { id } = await queue.add("held", 0);
  const hold = () => new Promise(() => runs++);
  new Worker("jobs", hold, { ...options, concurrency: 2, stalledInterval: 200, lockDuration: 600_000 });
  await until(() => runs === 1);
  await client.config("SET", "maxmemory-policy", "volatile-ttl");
  await client.config("SET", "maxmemory", "2mb");
  await until(async () => {
    await client.set("more", "x").catch(() => {});
    return !(await client.exists(queue.toKey(`${id}:lock`)));
  });
  await client.config("SET", "maxmemory", "1gb");
  await until(() => runs === 2);
  console.log("ran twice");
}

main(new Queue("jobs", options)).then(() => process.exit(0), (error) => {
  console.error(error);
  process.exit(1);
});
