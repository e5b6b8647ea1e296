"""The kinds of use: what the contenders for one key do, and what has to be true in the end.

The test's own process is the witness: it sees every call and its answer, on one clock.
Any use may have the call `rest`, which tries what else the library offers and raises if that is wrong.
"""

from __future__ import annotations

import contextlib
import itertools
import time
from collections import Counter
from typing import Any

from tests.proof.libraries.contenders import LIMIT, TTL_S, Contender, LibraryError
from tests.support.waiting import eventually


class Contest:
    """contenders: the first two are clients of different surviving nodes. unknown: of how many commands
    nobody can know whether they were carried out. server: a plain client of a surviving node."""

    SHARED = True  # whether the contenders work on one key, so that what one loses shows in all

    def __init__(self, key: str, contenders: list[Contender], unknown: int, server: Any) -> None:
        self.key, self.contenders, self.unknown, self.server = key, contenders, unknown, server
        self.seen: list[Any] = []
        self.numbers = itertools.count()

    def prepare(self) -> None:
        """Before the work begins."""

    def step(self, me: Contender) -> bool:
        """One piece of work; False if it was not this contender's turn."""
        raise NotImplementedError

    def enough(self) -> bool:
        return True

    def judge(self) -> None:
        """After the work has ended."""
        raise NotImplementedError

    def rest(self) -> None:
        """After all contests are judged: this may wipe their keys."""
        if "rest" in self.contenders[0].calls:
            self.contenders[0]("rest")

    def other(self, me: Contender) -> Contender:
        return self.contenders[me is self.contenders[0]]

    def keys(self) -> list[bytes]:
        """But for the list by which python-redis-lock wakes those who wait, in Redis."""
        return [key for key in self.server.keys(f"*{self.key}*") if not key.startswith(b"lock-signal:")]


class Lock(Contest):
    """take() tells whether it got the lock, for TTL_S; renew(), if there is one; release()."""

    def prepare(self) -> None:
        """A holder whose lock has run out can neither renew nor release that of the next."""
        self.taken: list[tuple[float, float]] = []  # from the call of take to the answer of release
        self.refused: list[tuple[float, float]] = []
        late, holder = self.contenders[:2]
        assert late("take"), "a free lock was refused"
        self.server.delete(*self.keys())
        assert holder("take"), "a free lock was refused"
        (key,) = self.keys()
        self.server.expire(key, 100 * TTL_S)
        for call in "renew", "release":
            with contextlib.suppress(LibraryError):
                late(call)
            assert self.server.ttl(key) in range(90 * TTL_S, 100 * TTL_S + 1), f"{call} took another's lock"
        holder("release")

    def step(self, me: Contender) -> bool:
        asked = time.monotonic()
        if not me("take"):
            self.refused.append((asked, time.monotonic()))
            return False
        held = [time.monotonic(), asked + TTL_S - 0.1]  # who never gets to release it may rely on its time
        self.seen.append(held)
        time.sleep(0.02)
        if "renew" in me.calls:
            me("renew")
        held[1] = time.monotonic()
        me("release")
        self.taken.append((asked, time.monotonic()))
        return True

    def judge(self) -> None:
        for (_, end), (start, _) in itertools.pairwise(sorted(self.seen)):
            assert end <= start, f"the lock was held twice, for {end - start:.3f} s"
        if self.unknown:
            eventually(
                lambda: not self.keys(), "the end of a lock that a killed node's client had", TTL_S + 2
            )
            return
        assert not self.keys(), "a lock was left behind"
        for asked, answered in self.refused:
            in_use = any(start <= answered and asked <= end for start, end in self.taken)
            assert in_use, "the lock was refused while nobody had it"


class Count(Contest):
    """count() adds one and returns the sum."""

    def step(self, me: Contender) -> bool:
        self.seen.append(me("count"))
        return True

    def judge(self) -> None:
        self.step(self.contenders[0])
        acknowledged, count = len(self.seen), self.seen[-1]
        assert acknowledged <= count <= acknowledged + self.unknown, f"counted {count} of {acknowledged}"
        assert not repeated(self.seen), f"sums that were answered twice: {repeated(self.seen)}"


class Limit(Contest):
    """hit() tells whether it was admitted, as LIMIT are."""

    def step(self, me: Contender) -> bool:
        self.seen.append(admitted := me("hit"))
        return admitted

    def enough(self) -> bool:
        return self.seen.count(False) >= 5 or len(self.seen) > 2 * LIMIT

    def judge(self) -> None:
        admitted = self.seen.count(True)
        assert LIMIT - self.unknown <= admitted <= LIMIT, f"admitted {admitted} with a limit of {LIMIT}"


class Cache(Contest):
    """set(name, value); get(name); delete(name); clear(), if there is one. Where the library chooses the
    name, as for a session, set returns it."""

    SHARED = False

    def stored(self, me: Contender) -> str:
        value = f"{self.key}-{'doomed' if me.doomed else 'safe'}-{next(self.numbers)}."
        chosen = me("set", value, value)
        name = chosen if isinstance(chosen, str) else value
        assert (got := self.other(me)("get", name)) == value, f"another node's client got {got!r}"
        return name

    def step(self, me: Contender) -> bool:
        name = self.stored(me)
        me("delete", name)
        assert self.other(me)("get", name) is None, "the value is still there after delete"
        return True

    def judge(self) -> None:
        assert not (left := [key for key in self.keys() if b"-safe-" in key]), f"left behind: {left[:3]}"

    def rest(self) -> None:
        me = self.contenders[0]
        if "clear" in me.calls:
            name = self.stored(me)
            me("clear")
            assert self.other(me)("get", name) is None, "the value is still there after clear"


class Messages(Contest):
    """Each contender is a server with one browser. send(text) is for all browsers; heard() lists what its
    own has got."""

    SHARED = False

    def prepare(self) -> None:
        """Servers subscribe in the background."""

        def greeted() -> bool:
            for number, each in enumerate(self.contenders):
                each("send", f"hello {number}")
            time.sleep(0.05)
            return all(f"hello {1 - number}" in self.contenders[number]("heard") for number in (0, 1))

        eventually(greeted, "a first message heard through another node", 20)

    def step(self, me: Contender) -> bool:
        text = str(next(self.numbers))
        me("send", text)
        eventually(lambda: text in self.other(me)("heard"), "a message heard through another node", 5)
        return True

    def judge(self) -> None:
        for each in self.contenders[:2]:
            twice = repeated([text for text in each("heard") if text.isdigit()])
            assert not twice, f"heard twice: {twice}"


KINDS = {"lock": Lock, "counter": Count, "limit": Limit, "cache": Cache, "messages": Messages}


def repeated(values: list[Any]) -> set[Any]:
    return {value for value, times in Counter(values).items() if times > 1}
