"""Runs many schedules on all cores, and tells what came of them."""

from __future__ import annotations

import gc
import multiprocessing
import signal
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor, as_completed
from dataclasses import dataclass, field
from types import FrameType

from super_node.cli.output import progress_bar
from tests.proof.simulation.schedule import Failure, Outcome, Schedule, execute

# A schedule that takes longer hangs. The wall clock allows for a run at low priority on a busy machine.
MAX_CPU_S, MAX_WALL_S = 120, 900
MANY = 1000  # schedules, of which the next may be asked
LEAST = {  # in 100 schedules: they prove nothing if nothing goes wrong, or if clients are idle meanwhile
    "terms": 200, "restarts": 200, "commits": 3000, "reads answered": 3000, "writes acknowledged": 1500,
    "commands under ONCE": 1000, "schedules with steady load": 5, "snapshots installed": 13,
    "changes committed": 100, "disks lost": 3, "reports acknowledged": 150, "turns answered": 500,
    "claims": 60, "bans": 40, "fault: crash": 100, "fault: race": 10, "fault: disk_full": 50,
    "fault: damage": 8, "torn tails": 6, "disk errors": 20, "damaged disks refused": 5,
    "updates that raised the rules": 6, "nodes too old for the rules": 5, "pieces of intervals": 100,
    "checked turns hit": 100, "checked turns missed": 80, "checked turns excused": 50,
    "checked turns reported in vain": 20, "checked turns with a node cut off": 20,
    "turns with one false alarm": 6, "turns with one false praise": 3, "findings for a past interval": 15,
    "turns of services that one node sees": 40, "turns whose weight changed meanwhile": 10,
    "turns in a maintenance": 50, "maintenances over the budget": 4, "maintenances ended early": 15,
    "members paid that the leader did not hear": 10, "members fined by a majority": 30,
    "services paid after healing": 15, "links broken after healing": 3,
    "turns in a ban": 50, "bans ended by a probe": 3, "LEAVE during a ban": 0.3, "retirements": 6,
    "retirements reversed": 4, "downtime without a penalty": 40, "downtime of a dark fleet": 1.5,
    "downtime at an address that is not dialed": 0.7, "spans of absence": 100, "spans with a gap": 60,
    "days split at midnight": 25, "outages in MongoDB": 12, "transfers": 10,
    "JOINs after an admin's removal": 3, "commands of another owner": 6,
    "followers with excused downtime": 6, "imports that another run locked out": 10,
    "periods closed": 40, "periods with a gap": 12, "periods shared by two owners": 4, "periods paid": 12,
    "closed periods corrected": 1.5, "closed periods in MongoDB": 10, "claims of a period's points": 15,
    "payouts of what is owed": 20, "entries that leave booking to the leader": 60, "books restored": 1.5,
    "money: adjust": 70, "money: move": 12, "money: approve": 12, "money: export": 7, "money: settle": 3,
    "money: cancel": 10, "money: confirm": 6, "money: return": 8, "money: debit": 8,
    "money: take back": 10, "money: revive": 3, "bookings of the bank": 8, "changes of the plan": 20,
    "settings set": 10, "settings changed by the files": 1.5, "settings restored": 0.4,
    "periods: correct": 5, "periods: withdraw": 1.5, "excuses withdrawn": 0.8,
    "owners erased": 1.5, "money: reopen": 0.3,
    "distant clusters that settled": 4, "distant clusters with leases": 1.2,
    "leaders chosen by priority": 0.8, "leaders moved to a better site": 0.2, "retransmissions": 25,
    "fault: reroute": 10, "fault: cold_start": 8, "pings with different timeouts in force": 300,
    "fault: empty_majority": 6, "shortened logs refused": 4, "damaged snapshots replaced": 2.5,
}  # fmt: skip
MANY_WITH_ADAPTER = 200
LEAST_WITH_ADAPTER = {  # the same for a user's StateMachine
    "terms": 200, "restarts": 200, "propose: result": 3000, "query: result": 3000,
    "propose: NotAppliedError": 500, "propose: IndeterminateError": 400, "propose: CommandError": 200,
    "indeterminate commands applied": 200, "snapshots taken": 800,
    "snapshots restored at a start": 100, "snapshots installed": 15, "members added": 20,
    "members removed": 20, "transfer_leadership: result": 3, "digests sent": 2000, "fault: stop": 50,
    "fault: race": 10, "fault: empty_majority": 5, "shortened logs refused": 1.5,
    "damaged snapshots replaced": 4, "watches that fired": 700, "watches that timed out": 90,
    "client propose: result": 900, "client query: result": 700, "client propose: NotAppliedError": 500,
    "client indeterminate commands applied": 120, "client watches that fired": 250,
    "client watches that timed out": 30, "client add_member: result": 5, "clients closed": 400,
    "clients killed": 150, "streams stalled": 200, "streams broken": 200,
    "streams broken between a write and its reply": 40, "batches resent to another node": 40,
    "sessions lent again": 1200, "copies received after their session was lent again": 2,
    "upgrades during the faults": 7, "pages fetched by clients": 80, "pages fetched by Raft followers": 30,
    "writes relayed for clients": 300, "fault: client_cut": 60,
    "clients cut off from the leader for good": 50,
}  # fmt: skip


@dataclass
class Report:
    """What came of all schedules so far."""

    wanted: int
    done: int = 0
    steps: int = 0
    seconds: float = 0.0
    figures: Counter[str] = field(default_factory=Counter)
    failures: dict[int, Failure] = field(default_factory=dict)
    interrupted: bool = False
    adapter: bool = False  # see Schedule

    def add(self, seed: int, outcome: Outcome) -> None:
        """One more schedule is over."""
        self.done, self.steps = self.done + 1, self.steps + outcome.steps
        self.figures.update(outcome.figures)
        if outcome.failure is not None:
            self.failures[seed] = outcome.failure

    def lacking(self) -> list[str]:
        """What has not happened often enough."""
        many = MANY_WITH_ADAPTER if self.adapter else MANY
        minimums = LEAST_WITH_ADAPTER if self.adapter else LEAST
        if self.done < many:
            return []
        return [name for name, least in minimums.items() if self.figures[name] * 100 < least * self.done]

    def __str__(self) -> str:
        """Several lines."""
        width = max(map(len, self.figures), default=0)
        kind = "schedules with a user's StateMachine" if self.adapter else "schedules"
        return "\n".join((
            f"{self.done:,} of {self.wanted:,} {kind}{' (interrupted)' * self.interrupted}, "
            f"{len(self.failures)} failed",
            f"{self.steps:,} steps in {self.seconds:.1f} s",
            *(f"  {name:{width}} {count:12,}" for name, count in sorted(self.figures.items())),
        ))  # fmt: skip


def run_seeds(
    seeds: Sequence[int], steps: int, jobs: int, most_failures: int = 5, *, adapter: bool = False
) -> Report:
    """Run them all, or until so many have failed, or Ctrl-C.

    The processes are forked: what a test has patched in this one holds in them too. If one dies, its schedule
    and those that had not begun count as failed.
    """
    report = Report(len(seeds), adapter=adapter)
    began = time.monotonic()
    pool = ProcessPoolExecutor(jobs, multiprocessing.get_context("fork"), _prepare)
    try:
        futures = {pool.submit(_run, Schedule(seed, steps, adapter=adapter)): seed for seed in seeds}
        with progress_bar() as (stage, advance):  # after the fork, since it has a thread
            stage("schedules", len(seeds))
            for future in as_completed(futures):
                if (error := future.exception()) is None:
                    outcome = future.result()
                else:
                    failure = Failure(0, 0.0, type(error).__name__, str(error), type(error).__name__)
                    outcome = Outcome(0, failure, ())
                report.add(futures[future], outcome)
                advance(1)
                if len(report.failures) >= most_failures:
                    break
    except KeyboardInterrupt:
        report.interrupted = True
    finally:
        pool.shutdown(cancel_futures=True)
    report.seconds = time.monotonic() - began
    return report


def _prepare() -> None:
    """In each process: Ctrl-C is for the parent, and a schedule that hangs is a failure."""

    def hangs(number: int, _frame: FrameType | None) -> None:
        raise TimeoutError(f"no end within {MAX_CPU_S if number == signal.SIGPROF else MAX_WALL_S} s")

    gc.freeze()  # collections need not look at the modules again
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGALRM, hangs)
    signal.signal(signal.SIGPROF, hangs)


def _run(schedule: Schedule) -> Outcome:
    signal.alarm(MAX_WALL_S)
    signal.setitimer(signal.ITIMER_PROF, MAX_CPU_S)
    try:
        return execute(schedule)
    finally:
        signal.alarm(0)
        signal.setitimer(signal.ITIMER_PROF, 0)
