// Uses a cluster with a client of Node.js and its default settings.
//
// usage: client.mjs CLIENT use|count HOST:PORT,... [CERTS]
//
// CLIENT: node-redis, node-redis-cluster, ioredis, ioredis-cluster or node-etcd3. The phases and
// the variables are those of client.py.
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";

// The packages are installed in the folder from which this file is started.
const require = createRequire(`${process.cwd()}/`);
const [name, phase, list, certs] = process.argv.slice(2);
const servers = list.split(",").map((server) => {
  const [host, port] = server.split(":");
  return { host, port: Number(port) };
});
const read = (file) => readFileSync(`${certs}/${file}`);
const { TOKEN: password, RUN: run = "", STOP: stop } = process.env;
const own = () => (password ? {} : { cert: read("client.pem"), key: read("client.key") });
const tls = certs && { ca: read("ca.pem"), ...own() };
const once = run.endsWith("+once");

/** Resolves to a client with `get`, `set`, `multi` and `end`. */
async function connect() {
  if (name === "node-etcd3") return connectEtcd();
  if (name.startsWith("ioredis")) {
    const Redis = require("ioredis");
    const options = { tls, password };
    const plain = once && { autoResendUnfulfilledCommands: false, commandTimeout: 5000 };
    const cluster = once && { retryDelayOnFailover: 0 };
    const client =
      name === "ioredis"
        ? new Redis({ ...servers[0], ...options, ...plain })
        : new Redis.Cluster(servers, { redisOptions: options, ...cluster });
    client.on("error", () => {}); // the commands report it
    const exec = async (multi) => (await multi.exec()).map(([error, value]) => error ?? value);
    return { client, exec, end: () => client.disconnect() };
  }
  const redis = require("redis");
  const secure = tls && { tls: true, ...tls };
  const socket = (server) => ({ password, socket: { ...server, ...secure } });
  const client =
    name === "node-redis"
      ? redis.createClient(socket(servers[0]))
      : redis.createCluster({ rootNodes: servers.map(socket), defaults: tls ? socket({}) : {} });
  client.on("error", () => {});
  await client.connect();
  return { client, exec: (multi) => multi.exec(), end: () => client.destroy() };
}

function connectEtcd() {
  const { Etcd3 } = require("etcd3");
  const address = list.split(",")[0];
  const etcd = new Etcd3({
    // With TLS, this library needs a host name (docs/servers/clients.md).
    hosts: tls ? `https://${address.replace("127.0.0.1", "localhost")}` : `http://${address}`,
    credentials: tls && { rootCertificate: tls.ca, certChain: tls.cert, privateKey: tls.key },
    auth: password && { username: "me", password },
    ...(once && { faultHandling: { global: require("cockatiel").noop } }),
  });
  const client = { set: (key, value) => etcd.put(key).value(value).exec() };
  return { client, etcd, end: () => etcd.close() };
}

async function useEtcd() {
  const { client, etcd, end } = connectEtcd();
  await client.set("greeting", "grüezi");
  assert.equal(await etcd.get("greeting").string(), "grüezi");
  await assert.rejects(etcd.watch().key("greeting").create(), /kvd does not support/);
  end();
}

async function use() {
  if (name === "node-etcd3") return useEtcd();
  const { client, exec, end } = await connect();
  await client.set("greeting", "grüezi");
  assert.equal(await client.get("greeting"), "grüezi");
  assert.equal(await client.get("nothing"), null);
  // One bad request among others, over one connection.
  const [good, bad, other] = await Promise.allSettled(
    ["greeting", "x".repeat(70_000), "greeting"].map((key) => client.get(key)),
  );
  assert.equal(good.value, "grüezi");
  assert.match(String(bad.reason), /a key has 70000 bytes/);
  assert.equal(other.value, "grüezi");
  await client.set("{p}a", "100");
  const multi = client.multi();
  const answers = name.startsWith("ioredis")
    ? await exec(multi.decrby("{p}a", 60).incrby("{p}b", 60).get("{p}b"))
    : await exec(multi.decrBy("{p}a", 60).incrBy("{p}b", 60).get("{p}b"));
  assert.deepEqual(answers, [40, 60, "60"]);
  end();
}

async function count() {
  const { client, end } = await connect();
  for (let number = 1; number <= 200 || !existsSync(stop); number++) {
    const report = await client.set(`count/${run}/${number}`, "x").then(
      () => "ok",
      (problem) => `error ${problem}`,
    );
    console.log(`call ${number} ${report}`);
    await new Promise((resolve) => setTimeout(resolve, 40));
  }
  end();
}

await (phase === "use" ? use() : count());
