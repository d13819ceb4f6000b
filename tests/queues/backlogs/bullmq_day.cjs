// As the programs in Python (day.py); `node FILE hold` is a worker that never finishes a job.
const { fork } = require("child_process");
const { once } = require("events");
const { Queue, Worker } = require("bullmq");

const JOBS = Number(process.env.JOBS);
const HELD = JOBS / 20;
const options = { connection: { host: "127.0.0.1", port: Number(process.env.CELL), maxRetriesPerRequest: null } };
const began = Date.now();

function fail(error) {
  console.error(error);
  process.exit(1);
}

async function main(queue) {
  const counts = () => queue.getJobCounts("wait", "active", "delayed", "completed", "failed");
  const say = async (...values) => {
    console.log(...values, JSON.stringify(await counts()));
    console.error(`${(Date.now() - began) / 1000} s: ${values[0]}`);
  };
  const until = async (condition) => {
    while (!condition(await counts())) await new Promise((resolve) => setTimeout(resolve, 100));
  };
  const add = async (count, opts) => {
    for (let first = 0; first < count; first += HELD) {
      await queue.addBulk(Array.from({ length: HELD }, (_, at) => ({ name: "job", data: first + at, opts })));
    }
  };
  const work = async (more, condition) => {
    const run = async (job) => { if (job.data % 10 === 1) throw new Error("it fails"); };
    const worker = new Worker("jobs", run, { ...options, concurrency: 100, stalledInterval: 1000, ...more });
    worker.on("error", fail);
    await until(condition);
    await worker.close();
  };

  await queue.add("large", "x".repeat(1e6));
  await add(JOBS);
  await say("queued", (await queue.getWaiting(0, 999)).length);
  const holder = fork(__filename, ["hold"]);
  await until(({ active }) => active === HELD);
  holder.kill("SIGKILL");
  await once(holder, "exit");
  await say("held");
  await work({}, ({ completed, failed }) => completed + failed > JOBS);
  await say("worked off");
  await queue.retryJobs();
  await say("retried");
  await work({ removeOnFail: { count: 100 } }, ({ wait, active }) => wait + active === 0);
  await say("cleaned some", (await queue.clean(0, JOBS / 5, "completed")).length);
  await queue.add("job", 0);
  await work({ removeOnComplete: { count: 100 } }, ({ wait, active }) => wait + active === 0);
  await say("kept 100");
  await add(JOBS, { delay: 3600_000 });
  await queue.promoteJobs();
  await queue.pause();
  await queue.resume();
  await say("promoted", await queue.remove(String(2 * JOBS)));
  await queue.drain(true);
  await say("drained");
  await add(JOBS);
  await say("cleaned all", (await queue.clean(0, 0, "wait")).length);
  await queue.obliterate();
  await say("obliterated");
}

if (process.argv[2] === "hold") {
  new Worker("jobs", () => new Promise(() => {}), { ...options, concurrency: HELD, lockDuration: 10_000 });
} else {
  main(new Queue("jobs", options).on("error", fail)).then(() => process.exit(0), fail);
}
