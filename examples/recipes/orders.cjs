const Redis = require("ioredis");
const { setTimeout: sleep } = require("node:timers/promises");

const password = process.env.REDIS_PASSWORD;
const cell = new Redis({
  name: "mymaster",
  sentinels: [{ host: "127.0.0.1", port: 7001 }, { host: "127.0.0.1", port: 7002 }, { host: "127.0.0.1", port: 7003 }],
  password,
  sentinelPassword: password,
  sentinelCommandTimeout: 3000,
  commandTimeout: 5000,
  failoverDetector: true, // also reconnect when a replica announces a new master
});
cell.on("error", (error) => console.error("connection:", error.message));

async function retrying(request) {
  for (let attempt = 1; ; attempt++) {
    try {
      return await request();
    } catch (error) {
      const temporary = error.name !== "ReplyError" || /^(TRYAGAIN|CLUSTERDOWN|UNKNOWN)/.test(error.message);
      if (attempt === 10 || !temporary) throw error;
      console.error("retrying:", error.message);
      await sleep(200);
    }
  }
}

async function main() {
  for (const number of [1, 2, 3]) {
    await retrying(() => cell.set(`order:${number}`, "paid"));
    console.log(`stored order:${number}`);
    await sleep(1000);
  }
  console.log("order:1 is", await retrying(() => cell.get("order:1")));
}

main().finally(() => cell.disconnect());
