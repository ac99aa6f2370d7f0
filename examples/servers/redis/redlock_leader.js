// Runs a job under redlock, and exits when its signal reports the loss of the lock.
//
// Set FIXED=1 to add a timeout and a local timer, and to make the winner wait until the old leader's timer has fired.

const { once } = require("node:events");
const { writeFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const Redis = require("ioredis");
const { default: Redlock, ExecutionError } = require("redlock");

const HOST = process.env.PLAYDEAD_SERVER;
const TTL = process.env.TTL * 1000;
const STEP_DOWN_AFTER = TTL * 0.7;

// Stands in for a job that runs until the process exits. is-leader.sh reads the file.
function startJob() {
  writeFileSync(`${process.env.PLAYDEAD_WORK}/leader.pid`, `${process.pid}\n`);
}

// A lock that took longer than its TTL to acquire counts as expired. So this retries instead of `retryCount: -1`.
async function retry(attempt) {
  while (true) {
    try {
      return await attempt();
    } catch (error) {
      if (!(error instanceof ExecutionError)) throw error;
      await sleep(200);
    }
  }
}

async function leadAsDocumented() {
  const redlock = new Redlock([new Redis(HOST)]);
  await retry(() =>
    redlock.using(["job"], TTL, async (signal) => {
      // The signal needs a moment to report that the lock counts as expired.
      await sleep(100);
      if (signal.aborted) throw signal.error;
      startJob();
      await once(signal, "abort");
      process.exit(1);
    }),
  );
}

// Ends the process before the lock can expire. The reply can be late, so the timer counts from the request.
const startTimer = () => setTimeout(() => process.exit(1), STEP_DOWN_AFTER);

async function leadWithTimer() {
  // ioredis replaces a connection only after this timeout.
  const redlock = new Redlock([new Redis(HOST, { socketTimeout: TTL / 5 })], { retryCount: 0 });
  let lock = await retry(() => redlock.acquire(["job"], TTL));

  let timer = startTimer();
  // A restart makes Redis forget the lock, so the old leader may work until its timer fires.
  setTimeout(startJob, STEP_DOWN_AFTER + TTL / 10);
  while (true) {
    await sleep(TTL / 10);
    const nextTimer = startTimer();
    lock = await lock.extend(TTL);
    clearTimeout(timer);
    timer = nextTimer;
  }
}

if (process.env.FIXED) {
  leadWithTimer();
} else {
  leadAsDocumented();
}
