// Prints each value that is written to a key: node watch.js ENDPOINT KEY
// There is no listener for "error", so an error that the watcher reports ends the process and fails the run.
// @ts-check

const { Etcd3 } = require("etcd3");

/** @param {import("etcd3").IKeyValue} written */
function printValue(written) {
  console.log(written.value.toString());
}

const [endpoint, key] = process.argv.slice(2);
const client = new Etcd3({ hosts: endpoint });
client.watch().key(key).watcher().on("put", printValue);
