"""Clients with a cache of their own connect and work, and their caches serve nothing."""

from __future__ import annotations

import json

import pytest

from tests.proof.libraries import installed
from tests.support.cluster import Cluster

ROUNDS = 100

# Each round changes a key through the second port and reads it at once, in every way that may be cached.
NODE_REDIS = """
const redis = require('redis');
const [kind, rounds, first, second] = process.argv.slice(1);
const url = port => `redis://127.0.0.1:${port}`;
const cache = {RESP: 3, clientSideCache: {}};
const client = {
  client: () => redis.createClient({url: url(first), ...cache}),
  pool: () => redis.createClientPool({url: url(first), RESP: 3}, {minimum: 3, clientSideCache: {}}),
  optin: () => redis.createClient({
    url: url(first), RESP: 3, clientSideCache: {trackingMode: 'optin', cacheable: () => true},
  }),
  cluster: () => redis.createCluster({rootNodes: [{url: url(first)}], ...cache}),
}[kind]();
(async () => {
  const writer = await redis.createClient({url: url(second)}).connect();
  await client.connect();
  let stale = 0, kept = 0;
  for (let round = 1; round <= rounds; round++) {
    const value = 'x'.repeat(round);
    await writer.set('clé', value);
    const read = await Promise.all([client.get('clé'), client.mGet(['clé']), client.strLen('clé')]);
    read.push(await client.get(Buffer.from('clé')));
    stale += JSON.stringify(read) != JSON.stringify([value, [value], round, value]);
    kept += client.clientSideCache.size();
  }
  console.log(JSON.stringify({stale, kept}));
  process.exit();
})();
"""

REDIS_PY = """
import json, sys, redis
from concurrent.futures import ThreadPoolExecutor
from redis.cache import CacheConfig, TrackingMode
kind, rounds, first, second = sys.argv[1], *map(int, sys.argv[2:])
config = CacheConfig()
if kind.isupper():
    config = CacheConfig(tracking_mode=TrackingMode[kind], cache_predicate=lambda command, keys: True)
make = redis.RedisCluster if kind == "cluster" else redis.Redis
client, writer = make(host="127.0.0.1", port=first, protocol=3, cache_config=config), redis.Redis(port=second)
cache = (client.get_default_node().redis_connection if kind == "cluster" else client).get_cache()
reads = [lambda: client.get("clé")] * 3
reads += [lambda: client.mget("clé")[0], lambda: client.getrange("clé", 0, -1)]
stale = kept = 0
with ThreadPoolExecutor(3) as threads:
    for round in range(1, rounds + 1):
        writer.set("clé", b"x" * round)
        stale += set(threads.map(lambda read: read(), reads)) != {b"x" * round}
        kept += cache.size
print(json.dumps({"stale": stale, "kept": kept}))
"""

# node-redis clears its cache at each failure, and with it the note of a read that waits.
AFTER_A_FAILURE = """
const redis = require('redis'), {once} = require('events');
const options = {url: `redis://127.0.0.1:${process.argv[1]}`, RESP: 3, clientSideCache: {}};
const client = redis.createClient({...options, commandOptions: {timeout: 60000}}).on('error', () => {});
(async () => {
  await client.connect();
  console.log('connected');
  while ((await once(client, 'error'))[0].code != 'ECONNREFUSED');
  const read = client.get('k');
  await once(client, 'error');
  console.log('waits');
  console.log(await read);
  console.log(client.clientSideCache.size());
})();
"""

OWN_CACHE = """
const redis = require('redis'), {once} = require('events');
const url = `redis://127.0.0.1:${process.argv[1]}`;
const client = redis.createClient({url, RESP: 3, emitInvalidate: true});
(async () => {
  await client.connect();
  await client.get('k');
  console.log(String(await once(client, 'invalidate')));
  process.exit();
})();
"""


@pytest.mark.parametrize(
    ("environment", "program", "kinds"),
    [("npm", NODE_REDIS, "client pool cluster optin"), ("pip", REDIS_PY, "client cluster OPTIN OPTOUT")],
    ids=["node-redis", "redis-py"],
)
def test_a_read_sees_what_was_just_written_through_another_node(
    cluster: Cluster, environment: str, program: str, kinds: str
) -> None:
    leader = cluster.leader()
    first, second = (cluster.client_ports[n] for n in cluster.ids if n != leader)
    for kind in kinds.split():
        counted = json.loads(installed.run(environment, program, kind, ROUNDS, first, second))
        assert counted == {"stale": 0, "kept": 0}, kind


def test_node_redis_keeps_no_answer_for_which_it_has_waited_through_a_failure(cluster: Cluster) -> None:
    leader = cluster.leader()
    node = next(n for n in cluster.ids if n != leader)
    cluster.execute(leader, "SET", "k", "old")
    with installed.started("npm", AFTER_A_FAILURE, cluster.client_ports[node]) as program:
        assert program.stdout is not None
        assert program.stdout.readline() == "connected\n"
        cluster.kill(node)
        assert program.stdout.readline() == "waits\n"
        cluster.start(node)
        assert program.stdout.readline() == "old\n"
        assert program.stdout.readline() == "0\n"


def test_a_cache_of_a_programs_own_making_hears_of_a_key_after_its_value(cluster: Cluster) -> None:
    assert installed.run("npm", OWN_CACHE, cluster.client_ports[cluster.leader()], timeout_s=20) == "k\n"
