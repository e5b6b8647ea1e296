// How programs use each library of npm. This runs among the libraries; contenders.py tells it what to do.
// A use gets the URL of one node and a key, and returns the calls of its kind, which kinds.py describes.

const assert = require("node:assert/strict");
const { once } = require("node:events");

const TTL_MS = 1000 * process.argv[2], LIMIT = Number(process.argv[3]), HOUR_MS = 3600_000;
const USES = new Map();
const use = (kind, name, part, begin) => USES.set(JSON.stringify([kind, name, part]), begin);
const ignore = () => {};

const ioredis = (url) => new (require("ioredis"))(url).on("error", ignore);
const nodeRedis = (url) => require("redis").createClient({ url }).on("error", ignore).connect();
const CLIENTS = { ioredis, redis: nodeRedis };

async function served(handler) {
  const server = require("node:http").createServer(handler).listen(0, "127.0.0.1");
  await once(server, "listening");
  return { server, address: `http://127.0.0.1:${server.address().port}` };
}

// --- locks

function asRedlock(Redlock, url, key) {
  const redlock = new Redlock([ioredis(url)], { retryCount: 0 });
  let lock;
  return {
    take: async () => Boolean(lock = await redlock.acquire([key], TTL_MS).catch(ignore)),
    renew: async () => { lock = await lock.extend(TTL_MS); },
    release: async () => { await redlock.release(lock); },
  };
}
use("lock", "redlock", "", (url, key) => asRedlock(require("redlock"), url, key));
use("lock", "redlock-beta", "", (url, key) => asRedlock(require("redlock-beta").default, url, key));
use("lock", "@sesamecare-oss/redlock", "", (url, key) =>
  asRedlock(require("@sesamecare-oss/redlock").Redlock, url, key));

use("lock", "redis-semaphore", "Mutex", (url, key) => {
  const { Mutex } = require("redis-semaphore"), client = ioredis(url);
  const options = { lockTimeout: TTL_MS, acquireAttemptsLimit: 1, refreshInterval: 0 };
  const mutex = new Mutex(client, key, options);
  const adopted = { ...options, identifier: mutex.identifier, acquiredExternally: true };
  return {
    take: () => mutex.tryAcquire(),
    renew: async () => assert(await new Mutex(client, key, adopted).tryAcquire()),  // sends what its timer would
    release: () => mutex.release(),
  };
});

// --- counters

use("counter", "redis", "", async (url, key) => {
  const client = await nodeRedis(url);
  return { count: async () => (await client.multi().incr(key).pExpire(key, HOUR_MS).exec())[0] };
});

use("counter", "ioredis", "", (url, key) => {
  const client = ioredis(url);
  return { count: () => client.incr(key) };
});

// --- rate limits

function admitted(status) {
  assert([200, 429].includes(status), `status ${status}`);
  return status === 200;
}

for (const [name, connect] of Object.entries(CLIENTS)) {
  use("limit", "rate-limiter-flexible", name, async (url, key) => {
    const limiter = new (require("rate-limiter-flexible").RateLimiterRedis)({
      storeClient: await connect(url), useRedisPackage: name === "redis", points: LIMIT, duration: HOUR_MS / 1000,
    });
    return {
      hit: () => limiter.consume(key).then(() => true, (no) => no instanceof Error ? Promise.reject(no) : false),
      async rest() {
        await limiter.delete(key);
        await limiter.penalty(key, 3);
        await limiter.reward(key, 1);
        assert.equal((await limiter.get(key)).consumedPoints, 2);
        await limiter.block(key, 60);
        assert.equal((await limiter.get(key)).remainingPoints, 0);
      },
    };
  });
}

use("limit", "rate-limit-redis", "express-rate-limit", async (url, key) => {
  const client = await nodeRedis(url);
  const store = new (require("rate-limit-redis").RedisStore)({ sendCommand: (...words) => client.sendCommand(words) });
  const limiter = require("express-rate-limit").rateLimit({
    store, windowMs: HOUR_MS, limit: LIMIT, keyGenerator: () => key,
  });
  const { address } = await served(require("express")().use(limiter).get("/", (_, response) => response.end()));
  const hit = async () => admitted((await fetch(address, { method: "HEAD" })).status);
  return {
    hit,
    async rest() {
      await limiter.resetKey(key);
      assert(await hit());
      assert.equal((await limiter.getKey(key)).totalHits, 1);
    },
  };
});

use("limit", "@fastify/rate-limit", "", async (url, key) => {
  const app = require("fastify")();
  await app.register(require("@fastify/rate-limit"), {
    redis: ioredis(url), timeWindow: HOUR_MS, max: LIMIT, keyGenerator: () => key,
  });
  app.get("/", async () => "");
  return {
    hit: async () => admitted((await app.inject("/")).statusCode),
    async rest() {
      const check = app.createRateLimit({ keyGenerator: () => `${key}-other` }), request = { routeOptions: {} };
      for (const options of [{}, {}, { refund: true }]) await check(request, options);
      assert.equal((await check(request, { increment: false })).remaining, LIMIT - 1);
    },
  };
});

// --- caches and sessions

const keyv = (url, key) => require("@keyv/redis").createKeyv(url, { namespace: key }).on("error", ignore);

function asCache(store, remove) {
  return {
    set: async (name, value) => { await store.set(name, value, HOUR_MS); },
    get: (name) => store.get(name),
    delete: (name) => store[remove](name),
    clear: () => store.clear(),
  };
}
use("cache", "@keyv/redis", "keyv", (url, key) => asCache(keyv(url, key), "delete"));
use("cache", "cache-manager", "", (url, key) =>
  asCache(require("cache-manager").createCache({ stores: [keyv(url, key)] }), "del"));

use("cache", "connect-redis", "", async (url, key) => {
  const { RedisStore } = await import("connect-redis");
  const store = new RedisStore({ client: await nodeRedis(url), prefix: key });
  const { address } = await served(require("express")()
    .use(require("express-session")({ store, secret: "test", resave: false, saveUninitialized: false }))
    .put("/:value", (request, response) => response.json(request.session.value = request.params.value))
    .get("/", (request, response) => response.json(request.session.value ?? null))
    .delete("/", (request, response) => request.session.destroy(() => response.json(null))));
  const ask = async (method, cookie) => (await fetch(address, { method, headers: { cookie } })).json();
  return {
    async set(_, value) {
      const response = await fetch(`${address}/${value}`, { method: "PUT" });
      await response.json();  // it ends once the session is stored
      return response.headers.get("set-cookie").split(";")[0];
    },
    get: (cookie) => ask("GET", cookie),
    delete: (cookie) => ask("DELETE", cookie),
    clear: () => store.clear(),
  };
});

// --- messages

for (const [name, maker] of [["ioredis", "createAdapter"], ["redis", "createShardedAdapter"]]) {
  const begin = async (url, key) => {
    const clients = [await CLIENTS[name](url), await CLIENTS[name](url)];
    const adapter = require("@socket.io/redis-adapter")[maker](...clients, { key, channelPrefix: key });
    const { server, address } = await served();
    const io = new (require("socket.io").Server)(server, { adapter });
    const heard = [], browser = require("socket.io-client").io(address).on("news", (text) => heard.push(text));
    await once(browser, "connect");
    return {
      send: (text) => io.emit("news", text),
      heard: () => heard,
      browsers: async () => (await io.fetchSockets()).length,
      // fetchSockets waits for as many servers as its node counts subscribers, so all must use one node.
      async rest() {
        const servers = [await begin(url, `${key}-other`), await begin(url, `${key}-other`)];
        const deadline = Date.now() + 10_000;  // servers subscribe in the background
        while (await servers[1].browsers() !== 2) assert(Date.now() < deadline, "fetchSockets misses a browser");
      },
    };
  };
  use("messages", "@socket.io/redis-adapter", maker, begin);
}

// --- the other end of contenders.py

process.on("unhandledRejection", ignore);  // of clients whose node was killed
const listener = require("node:net").createServer(async (socket) => {
  const calls = {
    async begin(kind, name, part, url, key) {
      return Object.keys(Object.assign(calls, await USES.get(JSON.stringify([kind, name, part]))(url, key)));
    },
  };
  for await (const line of require("node:readline").createInterface(socket.on("error", ignore))) {
    const [name, ...rest] = JSON.parse(line);
    const answer = await (async () => calls[name](...rest))().then(
      (result) => ({ result: result ?? null }), (error) => ({ error: String(error?.stack ?? error) }));
    socket.write(JSON.stringify(answer) + "\n");
  }
}).listen(0, "127.0.0.1", () => {
  console.log(JSON.stringify({ port: listener.address().port, uses: [...USES.keys()].map((it) => JSON.parse(it)) }));
});
