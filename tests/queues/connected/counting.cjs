// Sends INCRs on one connection with ioredis's defaults, each for a key of its own, until its input ends. Then it
// prints the outcome of each: the result, or the first word of the error. SIGUSR2 stalls its event loop for 3 s.
const Redis = require("ioredis");
const redis = new Redis(Number(process.argv[2]), "127.0.0.1");
const outcomes = [];
redis.on("error", () => {});

const timer = setInterval(() => {
  for (let i = 0; i < 3; i++) outcomes.push(redis.incr(`n:${outcomes.length}`).catch(error => error.message.split(" ")[0]));
}, 1);

process.on("SIGUSR2", () => {
  console.error("stalls");
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3000);
});

process.stdin.resume().on("end", async () => {
  clearInterval(timer);
  console.log(JSON.stringify(await Promise.all(outcomes)));
  redis.disconnect();
});
