"""`super-node payouts` lists all payouts, the newest first, and tells what to do next for each."""

from __future__ import annotations

import argparse
import time
from collections.abc import Callable, Iterator
from itertools import cycle
from typing import Any

import msgspec

from cli.client import TRY_AGAIN, Link, LinkLost, client_settings, error_text, fields
from cli.options import add_config, add_json, command_line
from cli.output import DoneSoFar, failed, print_json, print_table, progress_bar
from cli.status import client_addresses
from database.documents import to_date
from settings import Settings

ANSWER_S = 5.0
PATIENCE_S = 30.0  # without an answer from any node
PAUSE_S = 0.2  # before the next node is asked
# How a node refuses what only the next release's rules know: one of that release, an older one.
_NOT_YET = ("the cluster does not know a command yet", "unknown subcommand", "unknown command")

Claim = tuple[str, int]  # follower, points
Progress = Callable[[int, int], None]  # so many followers are done, of how many


def quiet(_done: int, _total: int) -> None:
    """No progress is shown."""


class PayoutError(Exception):
    """What was asked for is not complete; the text says why. What was done stays so: run it again."""


class Payout(msgspec.Struct):
    """What the ledger tells of a payout; times in ms. It knows little of those that older releases began."""

    name: str
    least: int = msgspec.field(name="min")
    members: int
    run: str  # which run has begun it
    done: int
    total: int
    begun_at: int | None
    complete_at: int | None
    paid_at: int | None
    undone_at: int | None
    undone: int | None  # None: nobody has begun to undo it
    followers: int | None
    points: int | None
    applied_index: int | None  # None: an older release began it

    @property
    def state(self) -> str:
        """As `payouts` names it."""
        if self.undone is not None:
            return "undone" if self.undone_at else "half undone"
        if self.paid_at is not None:
            return "paid"
        if self.complete_at is None and (self.applied_index is not None or self.done < self.total):
            return "broken off"
        return "to pay" if self.complete_at else "complete"


class Cluster:
    """Asks the nodes one after the other until one answers. For commands that count once, however often said.
    patience_s: instead of PATIENCE_S. Raises ConfigError."""

    def __init__(self, settings: Settings, patience_s: float | None = None) -> None:
        self._patience_s = patience_s or PATIENCE_S
        self._security = settings.security
        self._nodes = cycle(client_addresses(settings))
        self._link: Link | None = None

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        self._hang_up()

    def _hang_up(self) -> None:
        if self._link is not None:
            self._link.close()
            self._link = None

    def ask(self, *words: str) -> Any:
        """The answer to one command. Raises PayoutError for an error, or if no node answers in time."""
        deadline = time.monotonic() + self._patience_s
        while True:
            if self._link is None:
                self._link = Link(next(self._nodes), ANSWER_S, self._security)
            host, port = self._link.address
            try:
                answer = self._link.ask(*words)
                problem = error_text(answer)
                if problem is None:
                    return answer
                if problem.startswith(_NOT_YET):
                    cure = "start and update all nodes, which `status` names, then run this again"
                    raise PayoutError(f"the cluster still has the rules of an older release: {cure}")
                if not problem.startswith(TRY_AGAIN):
                    raise PayoutError(problem)
            except LinkLost as reason:
                problem = str(reason)
            self._hang_up()
            if time.monotonic() > deadline:
                raise PayoutError(f"node {host}:{port}: {problem}. Run it again: it goes on where it was")
            time.sleep(PAUSE_S)

    def payouts(self, *name: str) -> list[Payout]:
        """All payouts, the newest first, or the one of this name, if there is one. Raises PayoutError."""
        return [as_payout(each) for each in self.ask("REWARD", "PAYOUTS", *name)]

    def claims(self, command: str, *words: str, progress: Progress) -> list[Claim]:
        """What PAYOUT, DUE or UNDO tell, of all followers. Raises PayoutError."""
        return [claim for _, some in self.pieces(command, *words, progress=progress) for claim in some]

    def pieces(
        self, command: str, name: str, *more: str, progress: Progress
    ) -> Iterator[tuple[int, list[Claim]]]:
        """The same piece by piece: from which follower on, and what there is. Raises PayoutError."""
        done, total = 0, 1
        while done < total:
            begin, answer = done, self.ask("REWARD", command, name, str(done), *more)
            try:
                done, total, claims = msgspec.convert(answer, tuple[int, int, list[Claim]])
            except msgspec.ValidationError as problem:
                raise PayoutError(f"no answer to REWARD {command}: {str(answer)[:100]!r}") from problem
            progress(done, total)
            yield begin, claims


def as_payout(answer: Any) -> Payout:
    """A payout as a node describes it. Raises PayoutError."""
    try:
        return msgspec.convert(fields(answer), Payout)
    except msgspec.ValidationError as problem:
        raise PayoutError(f"no description of a payout: {str(answer)[:100]!r}") from problem


def shown(at_ms: int | None) -> str:
    """A time of the ledger's for people."""
    at = to_date(at_ms)
    return "an unknown time" if at is None else f"{at:%Y-%m-%d %H:%M} UTC"


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node payouts`."""
    add_config(parser)
    add_json(parser)


def run(options: argparse.Namespace) -> int:
    """Prints a line for each payout; 0, or 1 when the cluster cannot say. Raises ConfigError."""
    try:
        with Cluster(client_settings(options.config)) as cluster, progress_bar() as (stage, advance):
            stage("payouts", None)
            found = cluster.payouts()
            for each in found:
                if each.followers is None:
                    stage(f"payout {each.name}", each.total)
                    upto = DoneSoFar(advance)
                    points = [n for _, n in cluster.claims("DUE", each.name, progress=upto)]
                    each.followers, each.points = len(points), sum(points)
    except PayoutError as error:
        return failed("payouts", error)
    if options.json:
        print_json({"payouts": [_for_programs(each) for each in found]})
        return 0
    rows = [
        (each.name, shown(each.begun_at), each.followers or 0, each.points or 0, each.least, _state(each))
        for each in found
    ]
    command = command_line(options.config, "payout", "NAME")
    cures = {
        "to pay": f"to pay: `{command}` prints the list; once the money is sent, `{command} --paid`",
        "broken off": f"broken off, or still running: `{command}` goes on",
        "half undone": f"half undone: `{command} --undo` goes on",
    }
    states = {each.state for each in found}
    print_table("payouts", ("payout", "begun", "followers", "points", "min", "state"), rows)
    for state, cure in cures.items():
        if state in states:
            print(cure)
    return 0


def _state(payout: Payout) -> str:
    since = payout.undone_at or payout.paid_at
    return f"{payout.state} {shown(since)}" if since else payout.state


def _for_programs(payout: Payout) -> dict[str, Any]:
    times = {
        name: to_date(getattr(payout, name)) for name in ("begun_at", "complete_at", "paid_at", "undone_at")
    }
    return {
        "payout": payout.name,
        "state": payout.state,
        **times,
        "followers": payout.followers,
        "points": payout.points,
        "min": payout.least,
        "members": bool(payout.members),
    }
