"""Uses that belong in Redis itself fail at once, with an error that names what is missing."""

from __future__ import annotations

import pytest

from tests.proof.libraries import installed
from tests.support.cluster import Cluster

# What is tried, and a word of the error with which the program has to end.
MISFITS = {
    "a sorted set": ("import redis; redis.from_url(url).zadd('board', {'a': 1})", "unknown command 'ZADD'"),
    "Celery's broker": ("import celery; celery.Celery(broker=url).send_task('add')", "unknown command"),
    "the moving window of limits": (
        "import limits; store = limits.storage.storage_from_string(url)\n"
        "limits.strategies.MovingWindowRateLimiter(store).hit(limits.parse('5/minute'))",
        "unknown script",
    ),
    "waiting for python-redis-lock": (
        "import redis, redis_lock; client = redis.from_url(url)\n"
        "for _ in range(2): redis_lock.Lock(client, 'door').acquire()",
        "unknown command 'BLPOP'",
    ),
}


@pytest.mark.parametrize("use", MISFITS)
def test_what_belongs_in_redis_fails_loudly(cluster: Cluster, use: str) -> None:
    program, word = MISFITS[use]
    with pytest.raises(AssertionError, match=word):
        installed.run("pip", f"url = 'redis://127.0.0.1:{cluster.client_ports[1]}'\n{program}")
