// Writes a key with a limit of 1 s, and prints what has happened after 15 s: node put.js ENDPOINT dialTimeout|deadline
// @ts-check

const { Etcd3 } = require("etcd3");

/** @param {string} outcome */
function finish(outcome) {
  console.log(outcome);
  process.exit(0);
}

const [endpoint, setting] = process.argv.slice(2);
const options =
  setting === "dialTimeout" ? { dialTimeout: 1000 } : { defaultCallOptions: () => ({ deadline: Date.now() + 1000 }) };
const client = new Etcd3({ hosts: endpoint, ...options });
setTimeout(finish, 15000, "was still waiting");
client
  .put("k")
  .value("v")
  .exec()
  .then(() => finish("succeeded"))
  .catch((error) => finish(`failed with ${error.constructor.name}`));
