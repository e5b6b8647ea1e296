"""One run: a cluster, clients and followers at work, rounds of faults, and after each the questions.

A round: faults for a while; heal; measure how soon writes are acknowledged; the clients rest; everything is
read through every node; then judge: linearizability key by key, counters, ledger, fleet, periods, digests.
Its directory holds what is needed to understand it: logs, history.jsonl, config.yaml, timeline.txt.
"""

from __future__ import annotations

import contextlib
import os
import random
import re
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

import redis

from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from tests.proof.chaos import members
from tests.proof.chaos.clients import Link, LostError, NotSentError, code_of
from tests.proof.chaos.faults import Scene
from tests.proof.chaos.followers import Follower
from tests.proof.chaos.history import FAILED, OK, UNKNOWN, Operation, read_history
from tests.proof.chaos.judge import check_counters, check_growth, check_heard
from tests.proof.chaos.linearizability import LINEARIZABLE, check
from tests.proof.chaos.listeners import DATABASE, MongoWatch
from tests.proof.chaos.mongo import check_mongo
from tests.proof.chaos.nemesis import CALM, EXCUSES, EXPECTED, FAR_REACHING, OF_A_PEER, Nemesis, plan
from tests.proof.chaos.network import Loopback, Namespaces, Network, namespaces_work
from tests.proof.chaos.nodes import ELECTION_S, ChaosCluster
from tests.proof.chaos.office import Office
from tests.proof.chaos.timeline import timeline
from tests.proof.chaos.truants import Pest, Sleeper
from tests.proof.chaos.work import Work
from tests.support.ports import free_port
from tests.support.releases import unpack
from tests.support.usage import usage_of

FOLLOWERS = 3  # beside two followers that break rules
RECOVERY_S = 10 * ELECTION_S
LAST_WORDS_NS = 10_000_000_000  # so long after a fault a node may still speak of it
RECENT = 200  # strikes; far more than there are in a round
SILENCE_EXCUSE_NS = 3_000_000_000  # after a node was struck it may still have to start


@dataclass
class Options:
    """What to run. kinds: of faults; power: a kill loses what was not synced; secure: see Cluster;
    least_rounds: however long they take; period_s: the length of a pay period, or 0 for a run without health
    checks, fleet changes and payouts; older: the commit of a release that the nodes with odd ids run;
    rows: with which a MachineRun fills its machine first; serve: its nodes run with `super-raft serve`."""

    directory: Path
    seconds: float
    seed: int
    nodes: int = 3
    kinds: tuple[str, ...] = ()
    round_s: float = 20.0
    least_rounds: int = 1
    mongo: bool = True
    lease_reads: bool = False
    power: bool = False
    secure: bool = False
    clients: int = 10
    period_s: float = 15.0
    older: str = ""
    rows: int = 0
    serve: bool = False


@dataclass
class Report:
    """What came of it. violations: empty if all is well."""

    violations: list[str] = field(default_factory=list)
    rounds: int = 0
    operations: dict[str, int] = field(default_factory=dict)
    faults: dict[str, int] = field(default_factory=dict)
    keys: int = 0
    longest_search: int = 0
    longest_recovery_s: float = 0.0  # until a write was acknowledged after healing
    silences: int = 0
    intervals: int = 0
    slowest_s: float = 0.0  # the longest wait for an answer of a node that no fault held
    usage: dict[int, str] = field(default_factory=dict)
    tally: dict[str, int] = field(default_factory=dict)  # what nodes made of faults that leave a choice
    growth: list[dict[str, float]] = field(default_factory=list)  # after each round: see Run._note_growth
    documents: dict[str, int] = field(default_factory=dict)  # in MongoDB, by collection
    ledger: dict[str, int] = field(default_factory=dict)  # how often its rules came into play
    fleet: dict[str, int] = field(default_factory=dict)  # see Office.figures_of_the_run
    terms_led: dict[str, int] = field(default_factory=dict)  # by release, if there are two
    machine: dict[str, int] = field(default_factory=dict)  # the counts of a MachineRun
    mongo_looks: int = 0
    unread: int = 0  # acknowledged reports whose outcome was not read in time (MongoDB was asked)
    seconds: float = 0.0


class Run:
    """See above. Main thread only."""

    def __init__(self, options: Options, progress: Callable[[str], None]) -> None:
        self.options, self._progress = options, progress
        self.report = Report()
        self.directory = options.directory
        self.directory.mkdir(parents=True, exist_ok=True)
        self.rng = random.Random(options.seed)
        self._looked = 0.0
        self._status = "starting"
        self.office: Office | None = None

    # --- the whole ----------------------------------------------------------------------------------------

    def run(self) -> Report:
        """Start, rounds, end. Whatever goes wrong stands in the report."""
        began = self._began = time.monotonic()
        self._wall_offset_s = time.time() - began
        with contextlib.ExitStack() as stack:
            try:
                self._open(stack)
                while self._goes_on(left := self.options.seconds - (time.monotonic() - began)):
                    self._round(max(4.0, min(self.options.round_s, left - 6)))
                self._last_questions()
            except Exception as error:  # noqa: BLE001 - a harness that fails proves nothing
                self.report.violations.append(f"{type(error).__name__}: {error}")
                self._traceback()
            finally:
                self._conclude()
        return self.report

    def _goes_on(self, left_s: float) -> bool:
        more = left_s > 0 or self.report.rounds < self.options.least_rounds
        return more and not self.report.violations

    def _traceback(self) -> None:
        import traceback

        (self.directory / "traceback.txt").write_text(traceback.format_exc())

    def _open(self, stack: contextlib.ExitStack) -> None:
        options = self.options
        self.network = stack.enter_context(_network(options, self.rng))
        port = free_port()
        self.mongo = None
        if options.mongo:
            self.mongo = EmbeddedServer(self.directory / "mongo", host=self.network.gateway, port=port)
            self.mongo.start()
            stack.callback(self.mongo.kill)
        self.cluster = self._start_cluster(stack, port)
        self.cluster.leader()
        self.scene = Scene(self.cluster, self.rng, self.mongo)
        self.nemesis = Nemesis(self.scene, self._watch)
        self.work = work = stack.enter_context(self._new_work(self.directory / "history.jsonl"))
        if options.period_s:
            self.office = Office(self.cluster, work)
        if self.mongo is not None:
            self.mongo_watch = MongoWatch(self.mongo.uri, work.findings, work.stopped)
            self.mongo_watch.start()

    def _new_work(self, file: Path) -> Work:
        kinds: list[type[Follower]] = [*[Follower] * FOLLOWERS, Sleeper, Pest]
        return Work(self.cluster, str(self.options.seed), self.options.clients, kinds, file)

    def _start_cluster(self, stack: contextlib.ExitStack, mongo_port: int) -> ChaosCluster:
        options = self.options
        cluster = ChaosCluster(
            self.directory, self.network, options.nodes, disks="full" in options.kinds and os.geteuid() == 0,
            clocks=bool({"clock", "drift"} & set(options.kinds)), mongo_port=mongo_port,
            power=options.power, secure=options.secure, lease_reads=options.lease_reads,
            period_s=options.period_s,
            older=unpack(options.older, self.directory / "older") if options.older else None,
        )  # fmt: skip
        stack.callback(cluster.stop)
        cluster.start()
        cluster.ready()
        cluster.founded()
        return cluster

    def _watch(self) -> None:
        if time.monotonic() - self._looked > 0.5:
            self._looked = time.monotonic()
            self.cluster.look()
            if set(self.work.targets.addresses) != set(self.cluster.ids):
                self.work.aim(self.report.rounds)

    # --- a round ------------------------------------------------------------------------------------------

    def _round(self, seconds: float) -> None:
        self._strike_and_heal(seconds)
        self._question()
        self._note_growth()
        self.report.rounds += 1
        self.work.aim(self.report.rounds)
        self.work.go_on()

    def _strike_and_heal(self, seconds: float) -> None:
        planned = plan(self.rng, list(self.options.kinds), seconds)
        self.nemesis.carry_out(planned, seconds, lambda now: self._show(f"faults: {now}"))
        self._heal()
        for kind in CALM:
            if kind in self.options.kinds:
                self._show(f"faults: {kind}")
                self.nemesis.strike(kind)
                self._heal()

    def _show(self, doing: str) -> None:
        counts = self.work.history.counts
        self._progress(
            f"round {self.report.rounds + 1}  {counts[OK]} ok  {counts[FAILED]} refused  "
            f"{counts[UNKNOWN]} unknown  {len(self.nemesis.strikes)} faults  {doing}"
        )

    def _heal(self) -> None:
        """All is whole: how long until a write is acknowledged?"""
        self._show("healing")
        self.network.heal()
        self.scene.blocks.clear()
        self._start_ended()
        self._majority_up()
        took = self._time_to_write()
        self.report.longest_recovery_s = max(took, self.report.longest_recovery_s)
        if took > RECOVERY_S:
            self._violation(f"first write acknowledged {took:.1f} s after healing (limit {RECOVERY_S} s)")
        self._start_ended()  # the last fault may have ended a node that was starting
        self.cluster.ready()
        members.settle(self.scene)
        self.cluster.look()
        if self.mongo is not None and not self.mongo.running:
            self.mongo.start()
        self.work.aim(self.report.rounds)

    def _start_ended(self) -> None:
        for node in self.cluster.ids:
            if self.cluster.processes[node].poll() is not None:
                self.cluster.look()
                self.cluster.start(node)

    def _majority_up(self) -> None:
        deadline = time.monotonic() + 60
        while time.monotonic() < deadline:
            up = 0
            for n in self.cluster.ids:
                with contextlib.suppress(redis.RedisError, OSError):
                    up += bool(self.scene.info(n))
            if up > len(self.cluster.ids) // 2:
                return
        raise AssertionError("no majority answers RAFT INFO within 60 s after healing")

    def _time_to_write(self) -> float:
        began = time.monotonic()
        while time.monotonic() - began < 60:
            for n in list(self.cluster.ids):
                with contextlib.suppress(NotSentError, LostError):
                    address = self.cluster.addresses[n]
                    link = Link((address["host"], address["client_port"]))
                    try:
                        (reply,) = link.ask(["SET", "recovered", self.report.rounds], timeout_s=2)
                    finally:
                        link.close()
                    if not code_of(reply):
                        return time.monotonic() - began
            time.sleep(0.02)
        raise AssertionError("no write was acknowledged within 60 s after healing")

    # --- the questions ------------------------------------------------------------------------------------

    def _question(self) -> None:
        self._show("reading everything")
        operations = self.work.rest()
        self._show("judging")
        self._judge(operations)
        if self.office is not None:
            self.report.violations += self.office.question()
        for follower in self.work.followers:
            node = self.rng.choice(self.cluster.ids)
            self.report.violations += self.work.check_follower(follower, node, later=self.mongo is not None)
            self.report.intervals = max(self.report.intervals, *follower.book.opened, 0)
        self.cluster.agree(60)
        self._judge_nodes()

    def _judge(self, operations: list[Operation]) -> None:
        report = self.report
        for verdict in check(operations):
            report.keys += 1
            report.longest_search = max(report.longest_search, verdict.steps)
            if verdict.answer != LINEARIZABLE:
                around = "".join(f"\n    {each}" for each in verdict.around)
                self._violation(f"{verdict.key}: {verdict.answer}: {verdict.reason}{around}")
        report.violations += check_counters(operations)
        for o in operations:
            took = (o.ended - o.began) / 1e9
            once = o.key.startswith("o:") and o.what == "incr"
            if took > report.slowest_s and not once and not self._excused(o.node, o.began, o.ended):
                report.slowest_s = took

    def _judge_nodes(self) -> None:
        watch = self.cluster.watch
        for found in (watch.deaths, self.work.findings.wrong, self.scene.wrong):
            self.report.violations += found
            found.clear()
        for line in self.cluster.new_troubles(self._explained)[:20]:
            self._violation(f"in the log: {line}")
        self.report.violations += self.cluster.missing_threads() + self.cluster.excesses()
        silences, self.work.findings.silences = self.work.findings.silences, []
        for node, began, ended in silences:
            self.report.silences += 1
            if not self._excused(node, began, ended) and not self.cluster.may_have_waited(node, began, ended):
                self._violation(f"node {node} gave no answer for {(ended - began) / 1e9:.1f} s, at {began}")

    def _note_growth(self) -> None:
        """What may not grow without bound: of nodes as they are now the most, of the harness and MongoDB."""
        taken = [usage_of(self.cluster.processes[n].pid) for n in self.cluster.ids]
        self.report.growth.append({
            "at_s": round(time.monotonic() - self._began),
            "node_mb": max(u.rss_mb for u in taken), "descriptors": max(u.descriptors for u in taken),
            "threads": max(u.threads for u in taken), "harness_mb": usage_of(os.getpid()).rss_mb,
            "mongo_mb": usage_of(self.mongo.pid).rss_mb if self.mongo and self.mongo.pid else 0,
        })  # fmt: skip

    def _explained(self, node: int, wall_s: float, line: str) -> bool:
        """Whether a fault that struck this node then (or, of some kinds, any node before) may say this."""
        offset_s = time.time() - time.monotonic()  # as it is now: the machine's clock may be set meanwhile
        at = (wall_s - offset_s) * 1e9
        for strike in self.nemesis.strikes:
            if strike.began - 1e9 > at or not any(re.search(p, line) for p in EXPECTED.get(strike.kind, ())):
                continue
            concerned = strike.node == node or OF_A_PEER in line
            if strike.kind in FAR_REACHING or (concerned and at < (strike.ended or at) + LAST_WORDS_NS):
                return True
        return False

    def _excused(self, node: int, began: int, ended: int) -> bool:
        return any(
            strike.kind in EXCUSES and strike.node == node
            and strike.began < ended and (strike.ended or ended) + SILENCE_EXCUSE_NS > began
            for strike in self.nemesis.strikes[-RECENT:]
        )  # fmt: skip

    def _last_questions(self) -> None:
        if self.office is not None and not self.report.violations:
            self.work.rest()
            self.report.violations += self.office.conclude()
        self.work.stop()
        if self.options.older:
            self._count_terms_led()
        books = [f.book for f in self.work.followers]
        self.report.ledger = {
            "answers BANNED": sum(book.bans for book in books),
            "bans for spam": sum(book.spam_bans for book in books),
            "absences": sum(len(book.absences) for book in books),
            "over-claims": sum(book.refused_claims for book in books),
            "published outcomes": len(self.work.ear.heard),
        }
        self.report.unread = sum(len(book.reported - book.outcomes.keys()) for book in books)
        self.report.violations += check_heard(books, self.work.ear.heard) + check_growth(self.report.growth)
        if self.mongo is not None:
            self._show("comparing with MongoDB")
            self.mongo_watch.join(30)
            wrong, self.report.documents = check_mongo(self.cluster, self.mongo, books, self.work.ear.heard)
            self.report.violations += wrong
            if self.office is not None:
                with new_client(self.mongo.uri) as client:
                    self.report.violations += self.office.check_documents(client[DATABASE])
            self.report.mongo_looks = self.mongo_watch.looks
        self.report.violations += self.work.findings.wrong

    def _count_terms_led(self) -> None:
        terms_led = {self.options.older: 0, "this checkout": 0}
        for node in self.cluster.ever:
            release = self.options.older if self.cluster.runs_older(node) else "this checkout"
            terms_led[release] += len(re.findall(r"leader of term \d+, votes", self.cluster.log_of(node)))
        self.report.terms_led = terms_led
        if not all(terms_led.values()):
            self._violation(f"the run proves little, because a release never led: {terms_led}")

    def _violation(self, text: str) -> None:
        self.report.violations.append(text)

    def _conclude(self) -> None:
        self.report.seconds = time.monotonic() - self._began
        if not hasattr(self, "work"):
            return
        self.work.stopped.set()
        self.work.history.close()
        self.report.operations = dict(self.work.history.counts)
        self.report.faults = dict(sorted(self.nemesis.counts.items()))
        self.report.fleet = self.office.figures_of_the_run() if self.office else {}
        self.report.tally = dict(sorted(self.scene.tally.items()))
        self.report.usage = {n: str(u) for n, u in sorted(self.cluster.watch.usage.items())}
        strikes = self.nemesis.strikes
        (self.directory / "violations.txt").write_text("\n\n".join(self.report.violations))
        logs = {n: self.cluster.log_of(n) for n in sorted(self.cluster.ever)}
        operations = read_history(self.directory / "history.jsonl")
        told = timeline(logs, strikes, operations, self._wall_offset_s)
        (self.directory / "timeline.txt").write_text(told)


@contextlib.contextmanager
def _network(options: Options, rng: random.Random) -> Iterator[Network]:
    network: Network
    if not namespaces_work():
        network = Loopback(random.Random(rng.random()), options.directory)
    else:
        network = Namespaces(random.Random(rng.random()))
    try:
        yield network
    finally:
        network.close()
