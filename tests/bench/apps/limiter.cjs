// node limiter.cjs PORT RATE [SECONDS]: a rate limiter whose callers share one connection, and arrive on a schedule.
// With SECONDS it ends, and prints the checks a second and their p99, counted from when each was due.
const Redis = require("ioredis");

const [port, rate, seconds = Infinity] = process.argv.slice(2).map(Number);
const client = new Redis({ port, host: "127.0.0.1" });
client.defineCommand("limit", {
  numberOfKeys: 1,
  lua: `local count = redis.call('INCR', KEYS[1]) -- zqsecret
        if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
        return {count, redis.call('PTTL', KEYS[1])}`,
});
const check = () => client.limit(`limit:zqsecret:10.1.0.${Math.floor(Math.random() * 200)}`, 60000);

async function main() {
  await Promise.all(Array.from({ length: 2000 }, check));
  console.log("ready");
  const begin = performance.now();
  const times = [];
  let sent = 0;
  setInterval(() => {
    for (; sent < Math.min((performance.now() - begin) / 1000, seconds) * rate; sent++) {
      const due = begin + (1000 * sent) / rate;
      check().then(() => seconds < Infinity && times.push(performance.now() - due));
    }
    if (times.length >= seconds * rate) {
      const p99_ms = Float64Array.from(times).sort()[Math.floor(0.99 * times.length)];
      console.log(JSON.stringify({ rps: (1000 * times.length) / (performance.now() - begin), p99_ms }));
      process.exit(0);
    }
  }, 1);
}

main();
