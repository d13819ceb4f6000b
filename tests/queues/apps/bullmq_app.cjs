// As the applications in Python (common.py); `node APP work` is the worker.
const assert = require("assert");
const fs = require("fs");
const { FlowProducer, Queue, QueueEvents, Worker } = require("bullmq");

const page = fs.readFileSync(`${__dirname}/../../../docs/develop/queues.md`, "utf8");
const settings = page.match(/```js\n(.*?)```/s)[1].replace("cell.example", "127.0.0.1").replace("7001", process.env.CELL);
const options = new Function(`${settings}; return options;`)();

async function work(job) {
  if (job.name === "flaky" && job.attemptsMade === 0) throw new Error("the first attempt fails");
  if (job.name === "total") return Object.values(await job.getChildrenValues()).reduce((a, b) => a + b);
  fs.appendFileSync(process.env.DONE, `${job.data}\n`);
  return 2 * job.data;
}

async function features(queue) {
  const events = new QueueEvents("jobs", options);
  await events.waitUntilReady();
  const later = await queue.add("flaky", -1, { delay: 200, priority: 3, attempts: 2 });
  assert.equal(await later.waitUntilFinished(events, 30000), -2);
  const children = [-2, -3].map((data) => ({ name: "job", queueName: "jobs", data }));
  const flow = await new FlowProducer(options).add({ name: "total", queueName: "jobs", children });
  assert.equal(await flow.job.waitUntilFinished(events, 30000), -10);
  assert.ok((await queue.getJobCounts()).completed >= 4);
}

async function produce(queue, first, end) {
  for (let number = first; number < end; number++) {
    await queue.add("job", number).then(() => fs.writeSync(1, `${number}\n`), console.error);
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}

if (process.argv[2] === "work") {
  const quick = { lockDuration: 5000, stalledInterval: 5000, concurrency: 4 };
  new Worker("jobs", work, { ...options, ...quick }).on("error", console.error);
} else {
  const queue = new Queue("jobs", options).on("error", console.error);
  const [first, end] = process.argv.slice(2).map(Number);
  (process.argv[2] === "features" ? features(queue) : produce(queue, first, end)).then(() => process.exit(0));
}
