"""A run whose nodes are machine_program.py: a user's StateMachine behind propose(), query() and watch().

The faults and the rounds are those of run.py. Each write also has a tag, whose applications the machine
counts. After each round, the counts must agree with what the clients were told.

Half of the workers call a node directly. The others use a RaftClient: either one in a node's program, whose
connections the network's faults strike, or one in this process, which outlives the nodes. With `serve`,
the nodes run with `super-raft serve`, and all workers use a RaftClient.

With `rows`, the machine is filled before the first fault. At the end, every node must have each row intact.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import threading
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import wait
from functools import partial
from pathlib import Path
from typing import Any

import hiredis
import yaml

from super_node import IndeterminateError, NotAppliedError, RaftClient, load_settings
from super_node.raft import Settings
from super_node.raft.worker.digests import COST_FACTOR
from super_node.settings import SecuritySettings
from tests.proof.chaos import machine_program
from tests.proof.chaos.clients import Client, Findings, Targets, Worker, number, text
from tests.proof.chaos.history import FAILED, OK, UNKNOWN, History, Operation
from tests.proof.chaos.judge import check_growth
from tests.proof.chaos.members import Rot
from tests.proof.chaos.node_program import DRIFT
from tests.proof.chaos.nodes import DIGEST_INTERVAL_S, RAFT_THREADS, ChaosCluster
from tests.proof.chaos.run import Options, Run
from tests.proof.chaos.work import Work
from tests.support.cluster import NAME, written
from tests.support.waiting import eventually

PROGRAM = machine_program.__file__
NOT_APPLICABLE = ("mongo", "snapshot")  # kinds of faults: there is no MongoDB, and no call for a snapshot
STORAGE = {"segment_bytes": 65536, "snapshot_every_entries": 100}
ALLOWED_APPLICATIONS = {OK: (1,), FAILED: (0,), UNKNOWN: (0, 1)}
DIGEST_REPORT = re.compile(r".*(?:has diverged|differs?:? at index).*")
EXTRA_ROUNDS = 10  # for a run that has not seen everything in REQUIRED when its time is over
REPLACED = "members replaced after a lost disk"
INSTALLED = "snapshots installed on lagging nodes"
CLIENT_WRITES = "writes acknowledged to RaftClients"
NODE_WATCHES = "watches that fired on nodes"
PATIENCE_S = 20.0  # how long the harness, which may lack the processor, waits for a future that must end
RENEWAL_CHANCE = 0.02  # that a short-lived RaftClient is replaced before a call
ROWS_PER_CALL = 2000  # so that apply() and query() take a few milliseconds
ROW_BYTES = 500  # in memory; a snapshot needs about a sixth of that
DIGEST_S_PER_ROW = 30e-6  # at most, in a checkout
ROWS_PER_DIGEST_S = 25_000  # nodes that skip different digests, because one still runs, may never compare any
# What a run must have seen if it has all of these kinds of faults.
REQUIRED = {
    "agreed digest index": (),
    "snapshots taken": (),
    CLIENT_WRITES: (),
    NODE_WATCHES: (),
    "watches that fired on RaftClients": (),
    INSTALLED: ("kill",),
    "members added": ("grow",),
    "members removed": ("grow", "shrink"),
    REPLACED: ("rot",),
    "leadership transfers": ("transfer",),
}


def state_mb(rows: int) -> int:
    """Return about the memory that the rows take."""
    return rows * ROW_BYTES // 2**20


def row_ranges(rows: int) -> list[tuple[int, int]]:
    """Return the first key and the end of each call's rows."""
    return [(first, min(rows, first + ROWS_PER_CALL)) for first in range(0, rows, ROWS_PER_CALL)]


def check_rows(node: int, rows: int, ask: Callable[[int, int], Sequence[int]]) -> list[str]:
    """Return a violation unless the node has exactly the filled rows. `ask` returns its reply to ROWS."""
    replies = [ask(first, end) for first, end in row_ranges(rows)]
    intact = sum(count for _, count in replies)
    total = max((count for count, _ in replies), default=0)
    if intact == total == rows:
        return []
    return [f"node {node} has {total} rows, of which {intact} are intact, instead of {rows}"]


class MachineCluster(ChaosCluster):
    """Each node has a config.yaml with only what this mode requires. `client_port` is the program's own."""

    threads = RAFT_THREADS | {"server"}
    replace_advice = "call remove_member({id})"
    digest_interval_s = DIGEST_INTERVAL_S
    is_served = False  # whether the nodes run with `super-raft serve`

    def make_room(self, rows: int) -> None:
        """Raise the limits for a large state. Call it before start()."""
        self.disk_mb += state_mb(rows)
        self.max_rss_mb += 4 * state_mb(rows)  # a node that installs a snapshot has two states, and copies
        self.digest_interval_s += rows // ROWS_PER_DIGEST_S

    def protect(self, secure: bool, settings: dict[str, Any]) -> None:
        """Use TLS between the nodes only."""
        super().protect(secure, settings)
        if secure:
            self.security = SecuritySettings(tls=self.security.tls)
        settings["security"] = written(self.security)

    def start(self, *ids: int, before: Sequence[str] = ()) -> None:
        """See ChaosCluster."""
        for node in ids or self.ids:
            if not (self.data(node) / "identity.json").exists():
                self._write_config(node)
            address = self.addresses[node]
            variables = [
                f"CHAOS_PROGRAM={PROGRAM}",
                f"CHAOS_HOST={address['host']}",
                f"CHAOS_PORT={address['client_port']}",
                f"CHAOS_SERVE={'1' if self.is_served else ''}",
            ]
            super().start(node, before=[*variables, *before])

    def _write_config(self, node: int) -> None:
        """List the current members, for a node that starts with an empty data directory."""
        shared = yaml.safe_load(self.config.read_text())
        settings = {
            "cluster": self._cluster_section(),
            "raft": shared["raft"] | {"digest_interval_s": self.digest_interval_s},
            "storage": shared["storage"] | STORAGE,
            "security": shared["security"],
        }
        self.configs[node] = self.directory / f"config-{node}.yaml"
        self.configs[node].write_text(yaml.safe_dump(settings))

    def _cluster_section(self) -> dict[str, Any]:
        members = []
        for member in self.ids:
            address = self.addresses[member]
            members.append({"id": member, "host": address["host"], "raft_port": address["raft_port"]})
        return {"name": NAME, "nodes": members}

    def client_settings(self) -> Settings:
        """Return the settings for a RaftClient, which list the current members."""
        return load_settings({"cluster": self._cluster_section(), "security": written(self.security)}, {})

    def founded(self) -> None:
        """Wait for a comparison of digests. The leader records the founders' identities long before that."""
        eventually(lambda: all(map(self.agreed_index, self.ids)), "a comparison of digests")

    def agreed_index(self, node: int) -> int:
        """Return the last index at which the node had the digest of a majority."""
        return int(self.info(node)["last_digest_index"])

    def may_have_waited(self, node: int, began: int, ended: int) -> bool:
        """Return False, because a slow network does not extend the timeout of a call."""
        return False


class RotOrLoss(Rot):
    """Every second time, beginning with the first, the node loses its whole disk instead of some bytes."""

    is_lost = False

    def _damage(self) -> str:
        tally = self.scene.tally
        self.is_lost = (tally["rot: refused"] + tally["rot: harmless"]) % 2 == 0
        if not self.is_lost:
            return super()._damage()
        self.cluster.empty(self.node)
        return "its disk is lost"

    def _caught_up(self) -> bool:
        """The other nodes must refuse a member that has lost its votes."""
        return not self.is_lost and super()._caught_up()

    def _replace(self) -> None:
        super()._replace()
        if self.is_lost:
            self.scene.tally[REPLACED] += 1


class RemoteClient(Client):
    """Has a node's program make each call on its RaftClient."""

    def ask(self, *commands: Sequence[str | int]) -> list[Any]:
        return super().ask(*[["REMOTE", *words] for words in commands])


class LocalClient(Client):
    """Makes each call on a RaftClient in this process, and returns the reply that the program would send.

    If `is_short_lived`, it replaces its RaftClient now and then. Otherwise that must follow all members."""

    def __init__(
        self,
        name: str,
        seed: str,
        targets: Callable[[], Targets],
        findings: Findings,
        settings: Callable[[], Settings],
        *,
        is_short_lived: bool,
    ) -> None:
        super().__init__(name, seed, targets, findings)
        self._settings = settings
        self._is_short_lived = is_short_lived
        self.raft_client = RaftClient(settings=settings(), machine=machine_program.Store)

    def ask(self, *commands: Sequence[str | int]) -> list[Any]:
        """Raise TimeoutError if the future outlasts its timeout, which fails the run."""
        if self._is_short_lived and self.rng.random() < RENEWAL_CHANCE:
            self.raft_client.close()
            self.raft_client = RaftClient(settings=self._settings(), machine=machine_program.Store)

        (words,) = commands
        future, timeout_s = machine_program.begin_call(self.raft_client, [str(word) for word in words])
        try:
            result = future.result(timeout_s + machine_program.GRACE_S)
        except NotAppliedError as error:
            return [hiredis.ReplyError(f"CLUSTERDOWN {error}")]
        except IndeterminateError as error:
            return [hiredis.ReplyError(f"INDETERMINATE {error}")]
        return [result.encode() if isinstance(result, str) else result]


class TaggingWorker(Worker):
    """A client that tags each write, and never repeats one. `writes` has them by tag."""

    def __init__(self, client: Client, history: History, stopped: threading.Event) -> None:
        super().__init__(client, history, stopped)
        self.writes: dict[str, Operation] = {}
        self.counts: Counter[str] = Counter()
        self._uses_raft_client = isinstance(client, RemoteClient | LocalClient)

    def _kinds(self) -> Sequence[Callable[[], None]]:
        quick = (self._read, self._write, self._compare, self._set_new, self._count, self._read_counter)
        return *quick, *quick, self._watch

    def _watch(self) -> None:
        """Read a key, and watch it. To the linearizability checker, a watch is a read within its call."""
        is_counter = self.client.rng.random() < 0.5
        key = self._key("c", 3) if is_counter else self._key("r", 6)
        decode = number if is_counter else text
        read = self._do(Operation(key, "get", None, 0), ["GET", key], decode)
        if read.outcome != OK:
            return
        watch = self._do(Operation(key, "get", None, 0), ["WATCH", key, json.dumps(read.result)], decode)
        if watch.outcome != OK:
            return

        callers = "RaftClients" if self._uses_raft_client else "nodes"
        if watch.result != read.result:
            self.counts[f"watches that fired on {callers}"] += 1
            return
        self.counts[f"watches that timed out on {callers}"] += 1
        if (watch.ended - watch.began) / 1e9 * (1 + DRIFT) < machine_program.WATCH_TIMEOUT_S:
            self.client.findings.wrong.append(f"a watch has ended early without a change: {watch}")

    def _do(
        self, operation: Operation, words: Sequence[Any], result: Callable[[Any], Any], *more: Sequence[Any]
    ) -> Operation:
        if operation.what != "get":
            tag = f"{self.name}.{len(self.writes)}"
            self.writes[tag] = operation
            words = ["TAGGED", tag, *words]
        super()._do(operation, words, result, *more)
        if self._uses_raft_client and operation.what != "get" and operation.outcome == OK:
            self.counts[CLIENT_WRITES] += 1
        return operation


class MachineWork(Work):
    """Only clients: the program publishes nothing, so nobody listens."""

    worker_class = TaggingWorker
    listens = False
    _cluster: MachineCluster

    def client(self, name: str, auth: Sequence[str] = ()) -> Client:
        """Return one of the four kinds of clients, by the number in its name."""
        position = int(name.removeprefix("c")) % 10
        arguments = (name, self._seed, lambda: self.targets, self.findings)
        if position in (3, 7):
            return LocalClient(*arguments, lambda: self.settings, is_short_lived=position == 7)
        if position in (1, 5, 9) or self._cluster.is_served:
            return RemoteClient(*arguments)
        return Client(*arguments)

    def aim(self, generation: int) -> None:
        super().aim(generation)
        self.settings = self._cluster.client_settings()

    def stop(self) -> None:
        super().stop()
        for worker in self.workers:
            if isinstance(worker.client, LocalClient):
                worker.client.raft_client.close()

    def counts(self) -> Counter[str]:
        """Return the sum of the workers' counts. The clients must rest."""
        counts: Counter[str] = Counter()
        for worker in self.workers:
            assert isinstance(worker, TaggingWorker)
            counts += worker.counts
        return counts

    def writes(self) -> dict[str, Operation]:
        """Return every write of the run by its tag. The clients must rest."""
        writes: dict[str, Operation] = {}
        for worker in self.workers:
            assert isinstance(worker, TaggingWorker)
            writes.update(worker.writes)
        return writes


def check_applications(writes: Mapping[str, Operation], applied: Counter[str]) -> list[str]:
    """Return the first writes that were applied more or less often than their outcome allows."""
    wrong = []
    for tag, operation in writes.items():
        if applied[tag] not in ALLOWED_APPLICATIONS[operation.outcome]:
            wrong.append(f"write {tag} was applied {applied[tag]} times: {operation}")
    return wrong[:10]


class MachineRun(Run):
    """See above. Its counts are in the report's `machine`."""

    cluster: MachineCluster
    work: MachineWork

    def __init__(self, options: Options, progress: Callable[[str], None]) -> None:
        options.mongo = False
        options.period_s = 0
        options.kinds = tuple(kind for kind in options.kinds if kind not in NOT_APPLICABLE)
        super().__init__(options, progress)
        self._applied: Counter[str] = Counter()
        self._extra_rounds = 0

    def _open(self, stack: contextlib.ExitStack) -> None:
        super()._open(stack)
        self.nemesis.kinds["rot"] = RotOrLoss
        self._watcher = stack.enter_context(RaftClient(settings=self.cluster.client_settings()))

    def _start_cluster(self, stack: contextlib.ExitStack, mongo_port: int) -> MachineCluster:
        options = self.options
        cluster = MachineCluster(
            self.directory,
            self.network,
            options.nodes,
            disks="full" in options.kinds and os.geteuid() == 0,
            clocks="clock" in options.kinds or "drift" in options.kinds,
            mongo_port=mongo_port,
            power=options.power,
            secure=options.secure,
            lease_reads=options.lease_reads,
        )
        stack.callback(cluster.stop)
        cluster.is_served = options.serve
        cluster.make_room(options.rows)
        cluster.start()
        cluster.ready()
        cluster.founded()
        for first, end in row_ranges(options.rows):
            self._progress(f"filling: {first} rows")
            cluster.execute(cluster.leader(), "FILL", first, end, idempotent=True)
        return cluster

    def _new_work(self, file: Path) -> MachineWork:
        return MachineWork(self.cluster, str(self.options.seed), self.options.clients, [], file)

    def _goes_on(self, left_s: float) -> bool:
        if super()._goes_on(left_s):
            return True
        if self.report.violations or not self._not_seen():
            return False
        self._extra_rounds += 1
        return self._extra_rounds <= EXTRA_ROUNDS

    def _round(self, seconds: float) -> None:
        super()._round(self.options.round_s if self._extra_rounds else seconds)

    def _strike_and_heal(self, seconds: float) -> None:
        key = f"signal:{self.report.rounds}"
        watch = self._watcher.watch(["GET", key], seen=None, timeout=3600)
        super()._strike_and_heal(seconds)
        if self.options.rows and "kill" in self.options.kinds and not self.report.machine.get(INSTALLED):
            self._leave_a_follower_behind()
        if "transfer" in self.options.kinds:  # most transfers fail while there are other faults
            target = self.rng.choice(self.cluster.followers())
            eventually(lambda: self._transfer(target), f"node {target} leads")

        self.cluster.execute(self.rng.choice(self.cluster.ids), "SET", key, "set", idempotent=True)
        if not wait([watch], PATIENCE_S).done or watch.result() != "set":
            self._violation(f"a watch from before the round's faults has missed the change of {key}")

    def _leave_a_follower_behind(self) -> None:
        """Keep a Raft follower down until it needs a snapshot.

        Snapshots of a large state take so long that the log is seldom compacted during a random fault."""
        cluster = self.cluster
        follower = self.rng.choice(cluster.followers())
        cluster.crash(follower)
        others = [node for node in cluster.ids if node != follower]
        last_index = max(int(cluster.info(node)["last_log_index"]) for node in others)

        def is_compacted() -> bool:
            for _ in range(20):
                cluster.execute(others[0], "SET", "ballast", "x" * 1000, idempotent=True)
            return all(int(cluster.info(node)["first_log_index"]) > last_index + 1 for node in others)

        eventually(is_compacted, f"the log is compacted beyond that of node {follower}")
        cluster.start(follower)
        cluster.ready()

    def _transfer(self, target: int) -> bool:
        """Ask any node for the transfer, and return whether the target leads."""
        self.cluster.execute(self.rng.choice(self.cluster.ids), "RAFT", "TRANSFER", target, timeout_s=0)
        return self.cluster.leader() == target

    # --- the questions ------------------------------------------------------------------------------------

    def _question(self) -> None:
        super()._question()
        writes = self.work.writes()
        self._take_applications()
        self.report.violations += check_applications(writes, self._applied)

        eventually(self._voters_are_known, f"every node has the voters {self.cluster.ids}")
        logs = "".join(map(self.cluster.log_of, sorted(self.cluster.ever)))
        self.report.violations += DIGEST_REPORT.findall(logs)[:10]  # no fault excuses one
        self.report.machine = self._count_writes(writes) | self.work.counts() | self._count_events(logs)

    def _take_applications(self) -> None:
        """Move the machine's counts here, so that its state stays small and a late duplicate still shows."""
        node = self.rng.choice(self.cluster.ids)
        self._applied.update(json.loads(self.cluster.execute(node, "APPLIED")))
        self.cluster.execute(node, "FORGET", self.report.rounds + 1, idempotent=True)

    def _voters_are_known(self) -> bool:
        voters = ",".join(map(str, sorted(self.cluster.ids)))
        return all(self.cluster.info(node)["voters"] == voters for node in self.cluster.ids)

    def _count_writes(self, writes: Mapping[str, Operation]) -> dict[str, int]:
        counts: Counter[str] = Counter()
        for tag, operation in writes.items():
            if operation.outcome == OK:
                counts["writes acknowledged"] += 1
            elif operation.error == "CLUSTERDOWN":
                counts["NotAppliedError"] += 1
            elif operation.error == "INDETERMINATE":
                counts["IndeterminateError"] += 1
                counts["IndeterminateError and applied"] += self._applied[tag]
        return dict(counts)

    def _count_events(self, logs: str) -> dict[str, int]:
        cluster = self.cluster
        return {
            "agreed digest index": max(map(cluster.agreed_index, cluster.ids)),
            "snapshots taken": len(re.findall(r"snapshot of entry \d+ done", logs)),
            "snapshots received": logs.count("received the snapshot"),
            INSTALLED: logs.count(machine_program.CAUGHT_UP),
            "members added": len(cluster.ever) - self.options.nodes,
            "members removed": len(cluster.ever) - len(cluster.ids),
            REPLACED: self.scene.tally[REPLACED],
            "leadership transfers": logs.count(machine_program.TRANSFERRED),
        }

    def _not_seen(self) -> list[str]:
        missing = []
        for name, kinds in REQUIRED.items():
            if name == NODE_WATCHES and self.options.serve:
                continue
            if set(kinds) <= set(self.options.kinds) and not self.report.machine.get(name):
                missing.append(name)
        return missing

    def _question_rows(self) -> None:
        """Read every row on every node, and wait for a digest that includes the rows."""
        cluster = self.cluster
        for node in cluster.ids:
            ask = partial(cluster.execute, node, "ROWS")
            self.report.violations += check_rows(node, self.options.rows, ask)
        self.report.machine["rows checked on each node"] = self.options.rows

        index = int(cluster.info(cluster.leader())["commit_index"])
        # An idle cluster has no digests. A busy one has them only as often as their cost allows.
        cluster.execute(cluster.leader(), "SET", "last", "set", idempotent=True)
        timeout_s = 60 + 3 * cluster.digest_interval_s + COST_FACTOR * DIGEST_S_PER_ROW * self.options.rows
        eventually(lambda: min(map(cluster.agreed_index, cluster.ids)) > index, "a last digest", timeout_s)

    def _last_questions(self) -> None:
        if not self.report.violations:
            self._question()  # the clients have continued since the last round
        self.work.stop()
        self.report.violations += check_growth(self.report.growth, state_mb(self.options.rows))
        self.report.violations += self.work.findings.wrong
        if self.options.rows and not self.report.violations:
            self._question_rows()
        if not self.report.violations and self._not_seen():
            self._violation(f"the run proves little, because it has no {', no '.join(self._not_seen())}")
