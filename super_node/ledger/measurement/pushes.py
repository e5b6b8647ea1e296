"""Push reports: a follower requests /push/TOKEN on its own schedule, and knows nothing of intervals.

A push is valid for the job's period and grace time. A turn is a hit if a push is valid when the turn closes.
It is a miss only if the job could have pushed during all that time. push_commands.py has the commands.

The ingress is all that the operator runs between the jobs and the nodes: DNS, uplink, firewall and proxy. Its
outage excuses the jobs that were not overdue before. The leader's test of web.url shows such an outage
(web/ingress_watch.py). Where the test cannot, the silence of all jobs does, for a limited time.

The tokens are not part of the followers' terms, because MongoDB stores those.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Any

import msgspec

from super_node.ledger.enrollment.followers import EXCUSED, HIT, MISSED
from super_node.ledger.enrollment.terms import AllTerms
from super_node.runtime.rules import Rules

MAX_TOKENS = 20_000
EVERY_S, LONGEST_S = 60, 86_400  # the default period; the longest period or grace time
SETUP_S = 86_400  # for installing a new token
MAX_SPACING_MS = 10_000
DOUBTED = 2  # periods with their grace times: interruptions excuse no longer silence
SILENT_OWNERS = 3  # the jobs of so many owners are unlikely to stop together
SILENCE_S = 86_400  # for how long silence alone counts as an outage of the ingress
AUDITED = "push"  # the action in the audit trail
NEW, KEPT, ENDED = "new", "kept", "ended"  # what an audited change did to the token

# The states of a job.
ON_TIME, OVERDUE = "on_time", "overdue"
WAITING, INTERRUPTED, NO_TOKEN = "waiting", "interrupted", "no_token"
BLOCKED, FAILED = "blocked", "failed"  # by an outage of the ingress; by the job's own report
_SHOWN = {BLOCKED: INTERRUPTED, FAILED: OVERDUE}  # clients of 0.10.0 accept no further states
EXCUSES = {
    BLOCKED: "pushes could not reach the cluster",
    WAITING: "waiting for the first push",
    INTERRUPTED: "waiting for the next push after maintenance or an interruption of the cluster",
    NO_TOKEN: "a transfer or a restore has ended its push token; the operator must create a new token",
}
OUTCOMES = {ON_TIME: HIT, OVERDUE: MISSED, FAILED: MISSED, **dict.fromkeys(EXCUSES, EXCUSED)}


def default_grace_s(every_s: int) -> int:
    """Return a tenth of the period, but at least the minute by which a systemd timer may be late."""
    return max(60, every_s // 10)


class Job(msgspec.Struct, array_like=True, gc=False):
    """One follower's schedule and token."""

    every_s: int
    grace_s: int
    key: str = ""  # the token's hash; "": the follower waits for a new token
    issued_at: int | None = None
    pushed_at: int | None = None
    waits_until: int = 0  # for the first push with a new token or schedule
    silent_ms: int = 0  # since the last push expired: the turns during which the cluster worked
    was_overdue: Annotated[bool, Rules.PUSH_OUTAGES] = False  # at a close since the last push
    steady_from: Annotated[int, Rules.PUSH_SETUP] = 0  # while waiting: since when a push has been valid
    reported_down: Annotated[bool, Rules.PUSHED_FAILURES] = False  # in the last push

    @property
    def spacing_ms(self) -> int:
        """For how long after logging a push a node logs no further push."""
        return min(100 * self.every_s, MAX_SPACING_MS)

    @property
    def valid_ms(self) -> int:
        """For how long a logged push is valid. It also stands for the pushes that were not logged."""
        return 1000 * (self.every_s + self.grace_s) + self.spacing_ms

    @property
    def expires_at(self) -> int:
        """When the job becomes overdue without a further push or an excuse."""
        return max((self.pushed_at or 0) + self.valid_ms, self.waits_until)

    def note_setup(self, at_ms: int) -> None:
        """Before a push is recorded: stop waiting once pushes have arrived in two consecutive periods.

        A single request may be a link preview, or a trial by hand."""
        if not self.steady_from or at_ms > (self.pushed_at or 0) + self.valid_ms:
            self.steady_from = at_ms
        if at_ms > self.waits_until or at_ms - self.steady_from >= 1000 * self.every_s - self.spacing_ms:
            self.waits_until = self.steady_from = 0

    def schedule(self) -> dict[str, Any]:
        """Return the fields that replies and the audit trail have."""
        return {"every_s": self.every_s, "grace_s": self.grace_s}


class Ingress(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The results of the leaders' tests of web.url."""

    url: str = ""
    has_passed: bool = False  # ever, with this URL
    failed_at: int = 0  # the first failure since the last pass
    is_failing: bool = False  # for the current leader
    may_be_unreachable: bool = False  # for the nodes, as 0.10.0 allowed: no test has passed since the upgrade


class Pushes:
    """jobs: by follower. received_at: the latest push of any follower. interrupted_at: the latest moment at
    which the cluster may have lost a push. blocked_at: likewise, for the ingress. by_key: each token's
    follower; rebuilt after a snapshot."""

    def __init__(self) -> None:
        self.jobs: dict[str, Job] = {}
        self.received_at = self.interrupted_at = self.blocked_at = 0
        self.ingress = Ingress()
        self.by_key: dict[str, str] = {}

    def put(self, name: str, job: Job | None) -> None:
        """Replace or remove a follower's job."""
        if before := self.jobs.pop(name, None):
            self.by_key.pop(before.key, None)
        if job is not None:
            self.jobs[name] = job
            if job.key:
                self.by_key[job.key] = name

    def interrupt(self, at_ms: int) -> None:
        """Note that the cluster may have lost pushes until this moment."""
        if self.jobs:
            self.interrupted_at = at_ms

    def begin_term(self, at_ms: int) -> None:
        """Note a change of the leader. The new leader may have another web.url, or none."""
        self.interrupt(at_ms)
        self.ingress = msgspec.structs.replace(self.ingress, is_failing=False)

    def _test_shows_outage(self) -> bool:
        """A test that has never passed proves nothing once a push has arrived in spite of it. Some networks
        do not let a node reach its own public address."""
        ingress = self.ingress
        return ingress.is_failing and (ingress.has_passed or self.received_at < ingress.failed_at)

    def test_passed(self, url: str, at_ms: int) -> None:
        """Note that the leader reaches the cluster through this URL."""
        if self._test_shows_outage():
            self.blocked_at = at_ms
        self.ingress = Ingress(url, has_passed=True)

    def test_failed(self, url: str, at_ms: int, since: int) -> None:
        """Note that the leader's test fails. since: the earliest moment at which the fault may have begun."""
        before = self.ingress if self.ingress.url == url else Ingress()
        self.ingress = Ingress(url, before.has_passed, before.failed_at or at_ms, is_failing=True)
        if self._test_shows_outage():
            self._block(at_ms, (job for job in self.jobs.values() if job.expires_at > since))

    def judge_ingress(self, at_ms: int, terms: AllTerms) -> None:
        """At the close of an interval: note whether the ingress has an outage."""
        if self._test_shows_outage():
            self.blocked_at = at_ms
            return
        silent = {  # no push at all has arrived since theirs were due
            name: job
            for name, job in self.jobs.items()
            if job.pushed_at and self.received_at < job.pushed_at + 1000 * job.every_s < at_ms
            if at_ms < job.expires_at + 1000 * SILENCE_S and name not in terms.checked
            if self._punctuality(name, at_ms, terms) in (OVERDUE, BLOCKED)
        }
        owners = {terms.of(name).owner or name for name in silent}
        if len(owners) >= (1 if self.ingress.is_failing else SILENT_OWNERS):
            self._block(at_ms, silent.values())

    def _block(self, at_ms: int, affected: Iterable[Job]) -> None:
        """Note an outage of the ingress. The affected jobs may have become overdue before it was detected."""
        self.blocked_at = at_ms
        for job in affected:
            job.was_overdue = False
            job.silent_ms = 0

    def _gets_through(self, job: Job) -> bool:
        """Whether the job has pushed in spite of the failing test, and others still did when it was due."""
        last = job.pushed_at or 0
        return 0 < self.ingress.failed_at < last < self.received_at - 1000 * job.every_s

    def state(self, name: str, at_ms: int, terms: AllTerms) -> str:
        """Return the state of a follower's job. A reported failure lasts while a recovery could be pushed."""
        state = self._punctuality(name, at_ms, terms)
        return FAILED if self.jobs[name].reported_down and state not in (NO_TOKEN, BLOCKED) else state

    def _punctuality(self, name: str, at_ms: int, terms: AllTerms) -> str:
        """Return the state that follows from the times of the job's pushes.

        Maintenance counts only if it began while a push was valid. Otherwise a short window in each period
        would hide an outage of any length."""
        job = self.jobs[name]
        if not job.key:
            return NO_TOKEN
        since, last = at_ms - job.valid_ms, job.pushed_at or 0
        if last >= since:
            return ON_TIME
        if at_ms <= job.waits_until:
            return WAITING
        due_at = last + job.valid_ms
        windows = terms.away_of(name, terms.of(name), last, due_at)
        was_away = any(each.begins_at < due_at and each.until >= since for each in windows)
        may_be_alive = job.silent_ms < DOUBTED * job.valid_ms
        if may_be_alive and self.blocked_at >= since and not (job.was_overdue or self._gets_through(job)):
            return BLOCKED
        return INTERRUPTED if was_away or (may_be_alive and self.interrupted_at >= since) else OVERDUE

    def close_turn(self, name: str, at_ms: int, turn_ms: int, terms: AllTerms, rules: int) -> str:
        """Return the state at the close of a turn, and count the job's silence. Without that count, a nightly
        restart of the cluster would hide a dead daily job forever."""
        state = self._punctuality(name, at_ms, terms)
        lost_at = max(self.interrupted_at, self.blocked_at) if state == BLOCKED else self.interrupted_at
        if state in (INTERRUPTED, BLOCKED, OVERDUE) and lost_at < at_ms - turn_ms:
            self.jobs[name].silent_ms += turn_ms
        if state == OVERDUE and rules >= Rules.PUSH_OUTAGES:
            self.jobs[name].was_overdue = True
        return self.state(name, at_ms, terms) if self.jobs[name].reported_down else state

    def shown(self, name: str, at_ms: int, terms: AllTerms) -> dict[str, Any] | None:
        """Return a follower's job as FOLLOWER INFO has it."""
        if (job := self.jobs.get(name)) is None:
            return None
        times = {"issued_at": job.issued_at, "pushed_at": job.pushed_at}
        state = self.state(name, at_ms, terms)
        return {"state": _SHOWN.get(state, state), **job.schedule(), **times}

    def recover(self, name: str, audited: bytes) -> None:
        """Repeat a change from after a backup. The audit trail has no hashes, so a new token is lost."""
        new = msgspec.json.decode(audited)
        if new and new["token"] == KEPT and (job := self.jobs.get(name)):
            job.every_s, job.grace_s = new["every_s"], new["grace_s"]
        else:
            self.put(name, new and Job(new["every_s"], new["grace_s"]))

    def restored(self) -> None:
        """Make what a snapshot leaves out."""
        self.by_key = {job.key: name for name, job in self.jobs.items() if job.key}
