// As plain_app.py, for BullMQ.
const fs = require("fs");
const { Queue, Worker } = require("bullmq");

const options = { connection: { host: "127.0.0.1", port: Number(process.env.CELL) } };

async function produce() {
  const queue = new Queue("jobs", options).on("error", console.error);
  let number = 0;
  let goesOn = true;
  process.stdin.on("end", () => (goesOn = false)).resume();
  while (goesOn) {
    await queue.add("job", number++);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  fs.writeSync(1, `${number}\n`);
  process.exit(0);
}

if (process.argv[3] === "work") {
  new Worker("jobs", async (job) => fs.appendFileSync(process.env.DONE, `${job.data}\n`), options).on("error", console.error);
} else {
  produce();
}
