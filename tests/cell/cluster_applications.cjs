// node cluster_applications.cjs PORTS LISTS TAGS: ioredis and BullMQ for test_cluster_applications.py.
// It prints each request as a line of JSON. When standard input ends, it waits for all jobs, and lists them.
const fs = require("fs");
const { Cluster } = require("ioredis");
const { Queue, Worker } = require("bullmq");

const PACE_MS = 20; // leaves the processors to the cells
const [ports, lists, tags] = process.argv.slice(2).map((text) => text.split(","));
const nodes = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const now = () => Number(process.hrtime.bigint()) / 1e9; // the clock of Python's time.monotonic
const pace = () => new Promise((resolve) => setTimeout(resolve, PACE_MS));
const print = (line) => fs.writeSync(1, `${JSON.stringify(line)}\n`);
const connect = () => new Cluster(nodes).on("error", console.error);
let isStopping = false;

async function repeat(kind, keys, send) {
  for (let number = 0; !isStopping; number++) {
    const [key, id, begin] = [keys[number % keys.length], `${kind} ${number}`, now()];
    const outcome = await send(key, id).then((length) => ({ length }), (error) => ({ error: String(error) }));
    print({ kind, key, id, begin, end: now(), ...outcome });
    await pace();
  }
}

async function transaction(redis, key, id) {
  const [[error, length]] = await redis.multi().rpush(key, id).incr(`${key}:count`).exec();
  if (error) throw error;
  return length;
}

async function main() {
  const redis = connect();
  const lua = "redis.call('INCR', KEYS[2]) return redis.call('RPUSH', KEYS[1], ARGV[1])";
  redis.defineCommand("push", { numberOfKeys: 2, lua });
  const queues = new Map(tags.map((prefix) => [prefix, new Queue("jobs", { prefix, connection: connect() })]));
  for (const [prefix, queue] of queues) {
    queue.on("error", console.error);
    // A job whose delivery was lost with a master returns after these times.
    const options = { prefix, connection: connect(), lockDuration: 5000, stalledInterval: 2000, maxStalledCount: 10 };
    new Worker("jobs", async (job) => print({ run: `${prefix} ${job.id}` }), options).on("error", (error) => {
      print({ trouble: String(error) });
    });
  }
  process.stdin.on("end", () => (isStopping = true)).resume();
  await Promise.all([
    repeat("ioredis command", lists, (key, id) => redis.rpush(key, id)),
    repeat("ioredis transaction", lists, (key, id) => transaction(redis, key, id)),
    repeat("ioredis script", lists, (key, id) => redis.push(key, `${key}:count`, id)),
    repeat("ioredis read", lists, (key) => redis.llen(key)),
    repeat("bullmq add", tags, async (prefix, id) => Number((await queues.get(prefix).add("job", id)).id)),
  ]);
  for (const [prefix, queue] of queues) {
    while (await queue.getJobCountByTypes("waiting", "active")) await pace();
    const jobs = (await queue.getCompleted()).sort((a, b) => a.id - b.id);
    print({ queue: prefix, ids: jobs.map((job) => job.data) });
  }
  process.exit(0);
}

main();
