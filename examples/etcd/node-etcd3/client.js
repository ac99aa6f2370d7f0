// Writes a key, watches a key or keeps a lease alive with Node's etcd3.
//
// By default, a request has no deadline and a connection has no keepalive, so nothing notices a silent member. --fixed
// sets both, requires a leader, avoids a member after its first failure, and keeps the watch from skipping events. A
// connection that was opened to a hung member still leaks if that member's host then loses power.
//
//   npm ci
//   node client.js [--fixed] put|watch|lease|idle HOST:PORT...
const { setTimeout: sleep } = require("node:timers/promises");
const { InterceptingCall } = require("@grpc/grpc-js");
const { ConsecutiveBreaker, ConstantBackoff, circuitBreaker, handleWhen } = require("cockatiel");
const { Etcd3, isRecoverableError } = require("etcd3");

const INTERVAL_MS = 250;
const LEASE_TTL = 15;
const FIXED_OPTIONS = {
  defaultCallOptions: (call) => (call.isStream ? {} : { deadline: Date.now() + 1000 }),
  grpcOptions: {
    // etcd closes a connection that pings more often than every 5 s.
    "grpc.keepalive_time_ms": 6000,
    "grpc.keepalive_timeout_ms": 2000,
    interceptors: [requireLeader],
  },
  faultHandling: {
    // A stream reconnects to a random member, and grpc-js waits for a hung member's handshake without a timeout.
    host: () =>
      circuitBreaker(handleWhen(isRecoverableError), { halfOpenAfter: 5000, breaker: new ConsecutiveBreaker(1) }),
    // The default grows to 30 s while every breaker is open.
    watchBackoff: new ConstantBackoff(300),
  },
};

// Otherwise a member without a quorum keeps a watch open, and sends it nothing.
function requireLeader(options, nextCall) {
  return new InterceptingCall(nextCall(options), {
    start(metadata, listener, next) {
      metadata.set("hasleader", "true");
      next(metadata, listener);
    },
  });
}

function member(response) {
  return BigInt(response.header.member_id).toString(16);
}

function report(error) {
  console.error(`error: ${error.message}`);
}

function fail(message) {
  console.error(`error: ${message}`);
  process.exit(1);
}

async function put(client) {
  for (;;) {
    try {
      const response = await client.put("greeting").value("hello");
      console.log(`wrote through ${member(response)}`);
    } catch (error) {
      report(error);
    }
    await sleep(INTERVAL_MS);
  }
}

async function idle(client) {
  const response = await client.put("greeting").value("hello");
  console.log(`wrote through ${member(response)}`);
  for (;;) {
    await sleep(INTERVAL_MS);
  }
}

// The library resumes the watch after a lost connection.
async function watch(client, fixed) {
  const watcher = await client.watch().key("counter").create();
  let nextRevision = watcher.request.start_revision;
  watcher.on("data", (response) => {
    for (const event of response.events) {
      nextRevision = String(BigInt(event.kv.mod_revision) + 1n);
      console.log(`received ${event.kv.value} through ${member(response)}`);
    }
  });
  watcher.on("disconnected", report);
  watcher.on("error", (error) => fail(error.message));

  if (fixed) {
    // The library advances its revision when it reconnects, before the missed events have arrived.
    watcher.on("disconnected", () => {
      watcher.request.start_revision = nextRevision;
    });
  }
}

// The library renews the lease after a third of its TTL.
async function keepLease(client) {
  const lease = client.lease(LEASE_TTL);
  lease.on("keepaliveSucceeded", (response) => console.log(`renewed through ${member(response)}`));
  lease.on("keepaliveFailed", report);
  lease.on("lost", () => fail("the lease is lost"));
  await lease.grant();
}

const operations = new Map([
  ["put", put],
  ["watch", watch],
  ["lease", keepLease],
  ["idle", idle],
]);
const fixed = process.argv[2] === "--fixed";
const [name, ...hosts] = process.argv.slice(fixed ? 3 : 2);
if (!operations.has(name) || hosts.length === 0) {
  fail("usage: node client.js [--fixed] put|watch|lease|idle HOST:PORT...");
}
const client = new Etcd3(fixed ? { hosts, ...FIXED_OPTIONS } : { hosts });
const operation = operations.get(name);
operation(client, fixed).catch((error) => fail(error.message));
