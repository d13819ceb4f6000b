// As the applications in Python (common.py), but the first argument names the library.
const fs = require("fs");
const readline = require("readline");

const [library, role] = process.argv.slice(2);
const ports = (process.env.REPLICAS ?? "").split(" ");
const settings = fs.readFileSync(`${__dirname}/../../../docs/develop/recipes.md`, "utf8")
  .match(/```js\n(const sentinels.*?)```/s)[1]
  .replace(/r(\d)\.example:7001/g, (_, number) => `127.0.0.1:${ports[number - 1]}`);
const documented = new Function(`${settings}; return { options, rootOptions };`)();
const proxy = process.env.PROXY && { host: "127.0.0.1", port: Number(process.env.PROXY) };
const connection = proxy ? { ...proxy, maxRetriesPerRequest: null } : documented.options;
const done = (number) => fs.appendFileSync(process.env.DONE, `${number}\n`);

async function produce(enqueue) {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    console.log(await enqueue(line).then(() => "ok", (error) => JSON.stringify(String(error))));
  }
}

async function work(pop) {
  for (;;) await pop().then((job) => job && done(job), console.error);
}

const applications = {
  async ioredis() {
    const cell = new (require("ioredis"))(connection).on("error", console.error);
    return role ? work(async () => (await cell.blpop("jobs", 2))?.[1]) : produce((job) => cell.rpush("jobs", job));
  },
  async "node-redis"() {
    const { createClient, createSentinel } = require("redis");
    const cell = proxy ? createClient({ socket: proxy }) : createSentinel(documented.rootOptions);
    await cell.on("error", console.error).connect();
    return role ? work(async () => (await cell.blPop("jobs", 2))?.element) : produce((job) => cell.rPush("jobs", job));
  },
  async bullmq() {
    const { Queue, Worker } = require("bullmq");
    if (role) return new Worker("jobs", async (job) => done(job.data), { connection }).on("error", console.error);
    const queue = new Queue("jobs", { connection }).on("error", console.error);
    return produce((job) => queue.add("job", Number(job)));
  },
};
applications[library]();
