"""The follower's side of the protocol. `super-node follower` runs one follower, and the demo runs many.

A follower talks to any node of the cluster:

1. It sends JOIN. The reply, such as OK 17 54000, is its next turn: interval 17, which opens in 54,000 ms.
2. It sleeps until then and sends REPORT. The reply is again its next turn.
3. If it is banned, it sends JOIN when the ban expires. After any unexpected reply, it sends JOIN immediately.
4. If its node is unreachable or has no leader, it resends the command to the next node. JOIN and REPORT are
   idempotent.
5. If its machine was suspended, it sends JOIN immediately, because its turn may be open or over.
6. If it is retired while it runs, it keeps sending JOIN, because the operator may undo the retirement.
"""

from __future__ import annotations

import itertools
import logging
import re
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any

from super_node.ledger_client.follower import join_command, leave_command, report_command
from super_node.ledger_client.section import CommandWords
from super_node.raft.settings import ConfigError
from super_node.remote.link import OPEN, REPLY_TIMEOUT_S, Address, Link, LinkLost, error_text, login_options
from super_node.runtime.asking import TRY_AGAIN
from super_node.settings import SecuritySettings

LATE_S = 0.05  # after an interval should be open, its followers begin to answer: it opens a little late
AGAIN_S = 0.5  # after a turn that it does not answer, a follower asks for its next one this often
RETIRED_S = 5.0  # how often a retired follower asks whether it is enrolled again
PAUSE_S = 0.2  # before the next node is tried
LEAVE_S = 3.0  # how long LEAVE is tried
LISTEN_S = 0.25  # how soon a pool notices that it is to stop, or that the machine has slept
SLEPT_S = 1.0  # the least sleep of a machine that counts
MAX_LOGGED = 100  # a larger pool does not log what each turn has brought

log = logging.getLogger(__name__)


_NEXT_TURN = re.compile(r"OK ([0-9]{1,18}) ([0-9]{1,12})")


class NodeUnfitError(Exception):
    """The node cannot serve followers at the moment. The message says why."""


class ReportingFollower:
    """The state of one follower: its next turn and its next command. Only its pool's thread uses it."""

    def __init__(self, name: str, version: str = "1.0", address: str = "") -> None:
        self.name = name
        self.joined = False
        self.refused = False  # for good: it has the wrong version, for instance
        self.turn: int | None = None  # its next one; None: it has to ask
        self.wakes_at = 0.0  # time.monotonic(): when it has something to say
        self._was_admitted = False  # ever, in this run
        self._join = join_command(name, version, address or None)

    def commands(self) -> list[CommandWords]:
        """What it says now."""
        if self.turn is None:
            return [self._join]
        commands = self.answers(self.turn)
        if not commands:
            self._ask_in(AGAIN_S)
        return commands

    def answers(self, interval: int) -> list[CommandWords]:
        """What it sends in its turn."""
        return [self.report(interval)]

    def report(self, interval: int) -> CommandWords:
        """The answer to an interval. Its last word is for the record: what the follower has done."""
        return report_command(self.name, interval, f"{self.name} at interval {interval}")

    def receive(self, command: CommandWords, answer: Any) -> bool:
        """Takes the answer to JOIN or REPORT. False: the command has to be sent again."""
        error = error_text(answer)
        if error is None:
            if not self.joined:
                log.info("%s: joined", self.name)
            self.joined = True
            self._was_admitted = True
            next_turn = _NEXT_TURN.fullmatch(str(answer))
            if next_turn is None:
                raise NodeUnfitError(f"answered {str(answer)[:100]!r} to {command[1]}")
            self.turn = int(next_turn[1])
            self.wakes_at = time.monotonic() + int(next_turn[2]) / 1000 + LATE_S
        elif error.startswith(TRY_AGAIN):
            return False
        elif error.startswith("BANNED"):
            left_s = ban_seconds(error)
            self.joined = False
            self._ask_in(left_s)
            log.warning("%s: banned, rejoining in %g s", self.name, left_s)
        elif error.startswith("RETIRED") and self._was_admitted:
            if self.joined:
                log.warning("%s: waiting to be enrolled again: %s", self.name, error)
            self.joined = False
            self._ask_in(RETIRED_S)
        elif command[1] == "JOIN":
            self.refused = True
            log.error("%s: not admitted: %s", self.name, error)
        elif error.startswith("NOPERM"):
            self.refused = True
            log.error("%s: cannot report: %s", self.name, error)
        else:
            self._ask_in(LATE_S)
            log.warning("%s: interval %s: %s", self.name, command[3], error)
        return True

    def forget_turn(self) -> None:
        """It was away: its turn, or its ban, may be over."""
        self._ask_in(0.0)

    def _ask_in(self, seconds: float) -> None:
        self.turn, self.wakes_at = None, time.monotonic() + seconds


def ban_seconds(error: str) -> float:
    """The time left in a BANNED error: its first number. A server may say anything: at most a year."""
    found = re.search(r"[0-9]+", error)
    return min(float(found[0]), 365 * 86400.0) if found else 5.0


class FollowerPool:
    """Runs followers on one thread, which talks to one node at a time."""

    def __init__(
        self,
        followers: Sequence[ReportingFollower],
        nodes: Sequence[Address],
        security: SecuritySettings = OPEN,
        *,
        leave: bool = False,
        shut_out: str = "",
        listens: bool = True,
        time_of_day: Callable[[], float] = time.time,
    ) -> None:
        """nodes: their client ports. security: as whom all of them log in. leave: the followers leave the
        cluster when the pool is stopped. shut_out: what to say as it gives up, once every node refuses its
        secret or its user's rights; "": it tries for ever. listens: it subscribes to the followers' outcomes
        and logs them. time_of_day: in seconds. Raises ConfigError."""
        login_options(security)  # raises here, not on the thread
        self.followers = followers
        self._security = security
        self._nodes = itertools.cycle(nodes)
        self._leave = leave
        self._shut_out = shut_out
        self._listens = listens and len(followers) <= MAX_LOGGED
        self._node_count = len(set(nodes))
        self._refused_by: set[Address] = set()  # since it last got in
        self._stopping = threading.Event()
        self._time_of_day = time_of_day
        self._ahead_s = time_of_day() - time.monotonic()
        self._thread = threading.Thread(target=self._run, name="followers", daemon=True)

    def start(self) -> None:
        """Starts the thread."""
        self._thread.start()

    def stop(self, *, wait: bool = True) -> None:
        """Stops the thread and waits for its end. Any thread, also before start()."""
        self._stopping.set()
        if wait and self._thread.is_alive():
            self._thread.join()

    @property
    def refused(self) -> bool:
        """Whether the cluster admits none of the followers: then the thread ends by itself."""
        return all(follower.refused for follower in self.followers)

    def _run(self) -> None:
        last_errors: dict[Address, str] = {}
        while not self._stopping.is_set() and not self.refused:
            node = next(self._nodes)
            try:
                with Link(node, REPLY_TIMEOUT_S, self._security) as link:
                    self._serve(link)
            except (LinkLost, NodeUnfitError, ConfigError) as reason:  # ConfigError: a file is away
                text, cause = str(reason), error_text(reason.__cause__) or ""
                if self._shut_out and cause.startswith(("WRONGPASS", "NOPERM")):
                    text = "rejects the password" if cause.startswith("WRONGPASS") else text
                    self._note_refusal(node)
                # Do not repeat the warning while the cluster is down.
                if text != last_errors.get(node) and not self.refused:
                    log.warning("node %s:%d: %s; trying the next one", *node, text)
                last_errors[node] = text
                self._stopping.wait(PAUSE_S)
        if self._leave:
            self._say_leave()

    def _note_refusal(self, node: Address) -> None:
        """One node alone may have a wrong users file."""
        self._refused_by.add(node)
        if len(self._refused_by) == self._node_count:
            log.error("%s", self._shut_out)
            self._leave = False
            for follower in self.followers:
                follower.refused = True

    def _serve(self, link: Link) -> None:
        """Works through this node until the pool is stopped. Raises LinkLost, NodeUnfitError."""
        logged = self.followers if self._listens else []
        if logged:
            link.subscribe([f"rewards:{follower.name}" for follower in logged])
        elif self._shut_out:
            link.ask("PING")  # fails if the node refuses the login
        self._refused_by.clear()
        log.info("connected to node %s:%d", *link.address)
        while not self._stopping.is_set() and not self.refused:
            now = time.monotonic()
            if self._machine_slept():
                for each in self.followers:
                    each.forget_turn()
            awake = [each for each in self.followers if each.wakes_at <= now and not each.refused]
            self._send(link, [(follower, command) for follower in awake for command in follower.commands()])
            wakes_at = min((each.wakes_at for each in self.followers if not each.refused), default=0.0)
            pause_s = min(LISTEN_S, max(0.0, wakes_at - time.monotonic()))
            if not logged:
                self._stopping.wait(pause_s)
            elif message := link.next_message(pause_s):
                log.info("%s: %s", message[0].partition(":")[2], readable_outcome(message[1]))

    def _machine_slept(self) -> bool:
        """Whether it has since the last call: the time of day went on then, the monotonic clock did not."""
        ahead_s = self._time_of_day() - time.monotonic()
        slept = ahead_s > self._ahead_s + SLEPT_S
        self._ahead_s = ahead_s if slept else min(ahead_s, self._ahead_s)
        return slept

    def _send(self, link: Link, commands: Sequence[tuple[ReportingFollower, CommandWords]]) -> None:
        """Sends the followers' commands, all at once, and gives them the answers. Raises NodeUnfitError when
        some have to be sent again."""
        answers = link.ask_all([command for _, command in commands]) if commands else []
        unsettled = None
        for (follower, command), answer in zip(commands, answers, strict=True):
            if not follower.receive(command, answer):
                unsettled = error_text(answer)
        if unsettled is not None:
            raise NodeUnfitError(unsettled)

    def _say_leave(self) -> None:
        """Takes the followers out of the cluster, through the first node that can do it."""
        commands = [leave_command(follower.name) for follower in self.followers if follower.joined]
        deadline = time.monotonic() + LEAVE_S
        while time.monotonic() < deadline:
            node = next(self._nodes)
            try:
                with Link(node, REPLY_TIMEOUT_S, self._security) as link:
                    errors = [error for answer in link.ask_all(commands) if (error := error_text(answer))]
            except (LinkLost, ConfigError) as reason:
                errors = [str(reason)]
            if not errors:
                log.info("left the cluster")
                return
            time.sleep(PAUSE_S)
        log.warning("could not leave the cluster: %s", errors[0])


def readable_outcome(text: str) -> str:
    """What the channel rewards:<follower> tells of an interval; other texts as they are."""
    words = text.split()
    return "interval {}: {} {}, balance {}".format(*words) if len(words) == 4 else text
