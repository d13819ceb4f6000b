// As plain_app.py, for BullMQ and for a rate limiter on ioredis.
const assert = require("assert");
const fs = require("fs");
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");

const [CALLS, LIMIT] = [100, 10];
// Calls that saw the same TIME would share a member, so too many would be admitted. KEYS[2] counts the executions.
const SLIDING_WINDOW = `
  local time = redis.call("TIME")
  local now = time[1] * 1e6 + time[2]
  redis.call("ZREMRANGEBYSCORE", KEYS[1], 0, now - 600e6)
  local admits = redis.call("ZCARD", KEYS[1]) < tonumber(ARGV[1])
  if admits then
    redis.call("ZADD", KEYS[1], now, time[1] .. "." .. time[2])
    redis.call("EXPIRE", KEYS[1], 600)
  end
  return {admits and 1 or 0, redis.call("INCR", KEYS[2])}`;

const done = (number) => fs.appendFileSync(process.env.DONE, `${number}\n`);

async function produce(add) {
  let number = 0;
  let goesOn = true;
  process.stdin.on("end", () => (goesOn = false)).resume();
  while (goesOn) {
    await add(number++);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  fs.writeSync(1, `${number}\n`);
  process.exit(0);
}

function bullmq(isWorker) {
  const options = { connection: { url: process.env.URL } };
  if (isWorker) return new Worker("jobs", async (job) => done(job.data), options).on("error", console.error);
  const queue = new Queue("jobs", options).on("error", console.error);
  produce((number) => queue.add("job", number));
}

async function limiter(isWorker) {
  const redis = new Redis(process.env.URL).on("error", console.error);
  redis.on("close", () => console.error("the connection was closed")); // ioredis would silently send its calls again
  while (isWorker) done((await redis.blpop("jobs", 0))[1]);
  redis.defineCommand("admit", { numberOfKeys: 2, lua: SLIDING_WINDOW });
  produce(async (number) => {
    const calls = Array.from({ length: CALLS }, () => redis.admit(`window:${number}`, "calls", LIMIT));
    const expected = calls.map((_, call) => [Number(call < LIMIT), number * CALLS + call + 1]);
    assert.deepStrictEqual(await Promise.all(calls), expected);
    assert.strictEqual(await redis.incr("rounds"), number + 1);
    await redis.rpush("jobs", number);
  });
}

({ bullmq, limiter })[process.argv[2]](process.argv[3] === "work");
