// Runs a job under redis-semaphore's Mutex, whose default handler ends the process when it finds the lock lost.
//
// Set FIXED=1 to add a timeout and a local timer, and to make the winner wait until the old leader's timer has fired.

const { writeFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const Redis = require("ioredis");
const { Mutex } = require("redis-semaphore");

const HOST = process.env.PLAYDEAD_SERVER;
const TTL = process.env.TTL * 1000;
const STEP_DOWN_AFTER = TTL * 0.7;
const WAIT_FOREVER = { lockTimeout: TTL, acquireTimeout: Number.POSITIVE_INFINITY, retryInterval: 200 };

// Stands in for a job that runs until the process exits. is-leader.sh reads the file.
function startJob() {
  writeFileSync(`${process.env.PLAYDEAD_WORK}/leader.pid`, `${process.pid}\n`);
}

async function leadAsDocumented() {
  await new Mutex(new Redis(HOST), "job", WAIT_FOREVER).acquire();
  startJob();
}

// Ends the process before the lock can expire. The reply can be late, so the timer counts from the request.
const startTimer = () => setTimeout(() => process.exit(1), STEP_DOWN_AFTER);

async function leadWithTimer() {
  // ioredis replaces a connection only after this timeout.
  const client = new Redis(HOST, { socketTimeout: TTL / 5 });
  const mutex = new Mutex(client, "job", { ...WAIT_FOREVER, refreshInterval: 0 });
  await mutex.acquire();

  let timer = startTimer();
  // A restart makes Redis forget the lock, so the old leader may work until its timer fires.
  setTimeout(startJob, STEP_DOWN_AFTER + TTL / 10);
  // With these options, acquire() refreshes the lock, or throws if it is lost.
  const held = { lockTimeout: TTL, identifier: mutex.identifier, acquiredExternally: true, refreshInterval: 0 };
  while (true) {
    await sleep(TTL / 10);
    const nextTimer = startTimer();
    await new Mutex(client, "job", held).acquire();
    clearTimeout(timer);
    timer = nextTimer;
  }
}

if (process.env.FIXED) {
  leadWithTimer();
} else {
  leadAsDocumented();
}
