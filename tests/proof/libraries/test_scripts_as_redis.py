"""Each script that the libraries send, run by a real redis-server and done by a machine: the same answer, and
the same keys afterwards."""

from __future__ import annotations

import itertools
import random

import pytest

from super_node.commands import Error, Reply
from super_node.machine.script_table import KNOWN, sha_of
from super_node.runtime.rules import NEWEST
from tests.machine.machine_support import SCRIPT_ARGUMENTS, Driver, RealRedis

KEYS = ("lock:*", "lock:b")  # one script takes the first for a pattern
VALUES = (None, "3", "0", "1", "other")
TIMES = ((), ("PX", 1_234_567), ("PX", 3_456_789))
CASES = 300  # of each script
CLOCK_MS = 5000  # how far Redis' times may have run on


def same(ours: Reply, theirs: Reply) -> bool:
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(same, ours, theirs, strict=True))
    if isinstance(ours, int) and isinstance(theirs, int) and ours > 1_000_000:
        return abs(ours - theirs) < CLOCK_MS
    return (ours.encode() if isinstance(ours, str) else ours) == theirs


def compare(text: str, redis: RealRedis) -> None:
    """Keys that hold no number, and times of 0, make some scripts fail: those have to fail on both sides."""
    script, _ = KNOWN[sha_of(text.encode())]
    signals = "lpush" in text  # python-redis-lock wakes those who wait by a list, in the second key
    rng, answered = random.Random(text), 0
    for _ in range(CASES):
        machine = Driver()
        machine("~RULES", NEWEST)
        before = [("SET", key, value, *rng.choice(TIMES)) for key in KEYS if (value := rng.choice(VALUES))]
        for words in (("FLUSHALL",), *before):
            assert same(machine(*words), redis(*words))
        arguments = [rng.choice(SCRIPT_ARGUMENTS[name]) for name in script.takes]
        call = ("EVAL", text, len(KEYS), *KEYS, *arguments, *rng.choice(TIMES))
        ours, theirs = machine(*call), redis(*call)
        if isinstance(ours, Error) and not isinstance(theirs, Error):  # Lua takes what is no number as none
            assert any("other" in words for words in before), (before, call, ours, theirs)
        elif isinstance(theirs, Error):
            assert isinstance(ours, Error), (before, call, ours, theirs)
        else:
            answered += 1
            assert same(ours, theirs), (before, call, ours, theirs)
            for ask in itertools.product(("GET", "PTTL"), KEYS[:1] if signals else KEYS):
                assert same(machine(*ask), redis(*ask)), (before, call, ask)
    assert answered > CASES // 3, text


@pytest.mark.timeout(300)
def test_each_script_does_what_it_does_in_redis(scripts: dict[str, list[str]], real_redis: RealRedis) -> None:
    """One that the table lacks is named by test_scripts.py."""
    known = {text for sent in scripts.values() for text in sent if sha_of(text.encode()) in KNOWN}
    assert known
    for text in sorted(known):
        compare(text, real_redis)
