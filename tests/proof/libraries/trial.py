"""Puts many uses to work at once, before, during and after a kill, and notes what goes wrong with which."""

from __future__ import annotations

import contextlib
import math
import random
import threading
import time
import uuid
from collections.abc import Callable, Iterator

import redis

from tests.proof.libraries.contenders import LIMIT, PATIENCE_S, Contender, LibraryError, Use
from tests.proof.libraries.kinds import KINDS, Contest
from tests.proof.libraries.tap import Tap
from tests.support.waiting import eventually

STEPS = 5  # of each contest before the kill, and again after it
ROAMS = "RedisCluster"  # chooses its node itself, and goes on when that dies


class Trial:
    """ports: of three servers; kill, if there is one, ends the third. Each use has a contest among clients of
    all three. Where the one command of unknown outcome could hide a fault, the survivors have another."""

    def __init__(self, uses: list[Use], ports: list[int], kill: Callable[[], None] | None = None) -> None:
        self._kill = kill
        self.taps = {use: [Tap(port) for port in ports] for use in uses}
        self.faults: dict[str, str] = {}  # the first of each use
        self._server = redis.Redis("127.0.0.1", ports[0], socket_timeout=PATIENCE_S)
        self._contests: dict[Contest, Use] = {}
        self._steps: dict[Contest, list[float]] = {}  # when each step began that has succeeded
        self._most_steps: float = STEPS  # a contest waits here for the others
        self._end = threading.Event()
        self._killed_at = math.inf

    def run(self) -> None:
        for use in self.taps:
            with self._blaming(use):
                self._enter(use)
        threads = {
            each: threading.Thread(target=self._work, args=(contest, each), daemon=True)
            for contest in self._contests
            for each in contest.contenders
        }
        try:
            for thread in threads.values():
                thread.start()
            self._strike()
            self._end.set()
            for each, thread in threads.items():
                thread.join(0.05 if each.doomed else PATIENCE_S)  # many wait for their node to come back
            for check in "judge", "rest":
                for contest in sorted(self._contests, key=lambda it: it.unknown):  # the last may wait
                    with self._blaming(self._contests[contest]):
                        getattr(contest, check)()
        finally:
            self._end.set()
            self._server.close()
            for each in [*threads, *(tap for taps in self.taps.values() for tap in taps)]:
                each.close()

    def _enter(self, use: Use) -> None:
        kind, roams = KINDS[use.kind], use.part == ROAMS
        mortal = self._kill is not None and not roams
        for count in (3, 2) if kind.SHARED and mortal else (3,):
            key = uuid.uuid4().hex
            contenders = [
                Contender(use, tap.url, key, doomed=mortal and number == 2)
                for number, tap in enumerate(self.taps[use][:count])
            ]
            unknown = sum(roams or each.doomed for each in contenders)
            contest = kind(key, contenders, unknown, self._server)
            contest.prepare()
            self._contests[contest], self._steps[contest] = use, []

    def _strike(self) -> None:
        self._await("work before the kill", lambda contest: len(self._steps[contest]) >= STEPS)
        self._most_steps = LIMIT // 2
        time.sleep(random.uniform(0.05, 0.2))  # the kill meets them in the middle of their work
        if self._kill:
            self._killed_at = time.monotonic()
            self._kill()
        over, self._most_steps = time.monotonic(), math.inf
        self._await(
            "work after the kill",
            lambda contest: sum(began > over for began in self._steps[contest]) >= STEPS and contest.enough(),
        )

    def _work(self, contest: Contest, me: Contender) -> None:
        use, steps = self._contests[contest], self._steps[contest]
        with self._blaming(use):
            while not self._end.wait(random.uniform(0.01, 0.05)):
                began = time.monotonic()
                try:
                    if len(steps) < self._most_steps and contest.step(me):
                        steps.append(began)
                except LibraryError, AssertionError:
                    if time.monotonic() < self._killed_at or not (me.doomed or use.part == ROAMS):
                        raise
                    if me.doomed:
                        return

    def _await(self, what: str, done: Callable[[Contest], bool]) -> None:
        deadline = time.monotonic() + PATIENCE_S
        for contest, use in self._contests.items():
            with self._blaming(use):
                eventually(
                    lambda contest=contest, use=use: str(use) in self.faults or done(contest),
                    what,
                    deadline - time.monotonic(),
                )

    @contextlib.contextmanager
    def _blaming(self, use: Use) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # noqa: BLE001 - the other libraries go on
            self.faults.setdefault(str(use), f"{type(error).__name__}: {error}")

    def report(self) -> str:
        return "\n".join(f"{use}: {fault}" for use, fault in self.faults.items())
