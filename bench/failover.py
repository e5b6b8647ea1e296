"""The time from kill -9 of the leader until the next acknowledged write, again and again."""

from __future__ import annotations

import random
import time
from concurrent.futures import ThreadPoolExecutor

import redis

from bench.figures import rounded
from bench.run import Run
from bench.servers import cluster

PATIENCE_S = 10.0


def failover(run: Run) -> dict[str, list[float]]:
    """A writer at each of the other nodes begins right after the kill. The killed node is back before the
    next kill, which comes at a random time between two heartbeats."""
    gaps_ms = []
    with cluster(run.directory, run.program) as nodes, ThreadPoolExecutor(2) as writers:
        for done in range(run.amounts.kills):
            run.tell(f"kill {done + 1}", done, run.amounts.kills)
            time.sleep(random.uniform(0.3, 0.9))
            leader = nodes.leader()
            clients = [nodes.client(n) for n in nodes.ids if n != leader]
            killed_at = time.monotonic()
            nodes.kill(leader)
            gaps_ms.append(rounded(1000 * (min(writers.map(_acknowledged_at, clients)) - killed_at)))
            nodes.start(leader, program=run.program)
            nodes.catch_up(leader)
    return {"gaps_ms": gaps_ms}


def _acknowledged_at(client: redis.Redis) -> float:
    deadline = time.monotonic() + PATIENCE_S
    while time.monotonic() < deadline:
        try:
            client.set("failover", "x" * 64)
            return time.monotonic()
        except redis.RedisError:
            time.sleep(0.001)
    raise RuntimeError(f"no write within {PATIENCE_S:.0f} s of the kill")
