// BullMQ and ioredis at their real size. CELL has the ports of all replicas, and JOBS the name of a case.
const { once } = require("events");
const { Queue, QueueEvents, Worker } = require("bullmq");
const Redis = require("ioredis");

const places = process.env.CELL.split(",").map((port) => ({
  connection: { host: "127.0.0.1", port: Number(port), maxRetriesPerRequest: null },
}));
const [options] = places;
const queue = new Queue(process.env.JOBS, options);

function fail(error) {
  console.error(error.message);
  process.exit(1);
}

async function until(condition) {
  while (!(await condition())) await new Promise((resolve) => setTimeout(resolve, 50));
}

const cases = {
  async result() {
    let runs = 0;
    const worker = new Worker(queue.name, async () => (runs++, "x".repeat(10e6)), options);
    const [{ id }] = await Promise.all([queue.add("job", 0), once(worker, "completed")]);
    return `${runs} ${(await queue.getJob(id)).returnvalue.length}`;
  },

  async events() {
    const count = 701, seen = new Set();
    new Worker(queue.name, async () => "x".repeat(100e3), { ...options, concurrency: 10 }).on("error", fail);
    await queue.addBulk(Array.from({ length: count }, () => ({ name: "job", data: 0 })));
    await until(async () => (await queue.getCompletedCount()) === count);
    const events = new QueueEvents(queue.name, { ...options, lastEventId: "0" });
    events.on("completed", ({ jobId }) => seen.add(jobId)).on("error", fail);
    await until(() => seen.size === count);
    return seen.size;
  },

  async workers() {
    const name = "w".repeat(200);
    await Promise.all(places.map((place) => once(new Worker(queue.name, async () => {}, { ...place, name }), "drained")));
    return (await Promise.all(places.map((place) => new Queue(queue.name, place).getWorkersCount()))).join(" ");
  },

  async channels() {
    const gateway = new Redis(options.connection), admin = new Redis(options.connection);
    for (let part = 0; part < 20; part++) {
      await gateway.subscribe(Array.from({ length: 1000 }, (_, number) => `room.${part}.${number}`));
    }
    await Promise.all([once(gateway, "ready"), admin.client("KILL", "TYPE", "pubsub")]);
    await gateway.ping();
    return (await Promise.all([once(gateway, "message"), admin.publish("room.19.999", "hello")]))[0][1];
  },
};

cases[process.env.JOBS]().then((result) => {
  console.log(String(result));
  process.exit(0);
}, fail);
