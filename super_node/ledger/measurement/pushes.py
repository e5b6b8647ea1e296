"""Push reports: a follower requests /push/TOKEN on its own schedule, and knows nothing of intervals.

A push is valid for the job's period and grace time. A turn is a hit if a push is valid when the turn closes.
It is a miss only if the job could have pushed during all that time. push_commands.py has the commands.

The ingress is all that the operator runs between the jobs and the nodes: DNS, uplink, firewall and proxy. Its
outage excuses the jobs that were not overdue before. The leader's test of web.url shows such an outage
(web/ingress_watch.py). Where the test cannot, the silence of all jobs does, for a limited time.

After a change of web.url, a job keeps its former URL (push_urls.py) until a push arrives at the new host. An
outage of a former URL excuses only the jobs that use it.

The tokens are not part of the followers' terms, because MongoDB stores those.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from copy import copy
from enum import StrEnum
from typing import Annotated, Any

import msgspec

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.followers import EXCUSED, HIT, MISSED
from super_node.ledger.enrollment.terms import AllTerms
from super_node.ledger.measurement.push_urls import KEPT_MS, FormerUrl, host_of, url_in
from super_node.ledger.measurement.uptime_replies import PushState, PushStatus
from super_node.ledger.settings import WEB_URL
from super_node.runtime.rules import Rules

MAX_TOKENS = 20_000
EVERY_S, LONGEST_S = 60, 86_400  # the default period; the longest period or grace time
SETUP_S = 86_400  # for installing a new token
MAX_SPACING_MS = 10_000
DOUBTED = 2  # periods with their grace times: interruptions excuse no longer silence
SILENT_OWNERS = 3  # the jobs of so many owners are unlikely to stop together
SILENCE_S = 86_400  # for how long silence alone counts as an outage of the ingress
UNTESTED_MS = 3_600_000  # where no test passes, a new web.url is announced once it has lasted this long

# These are read for every turn, and a global is faster than an enum's attribute.
ON_TIME = PushState.ON_TIME
OVERDUE = PushState.OVERDUE
WAITING = PushState.WAITING
INTERRUPTED = PushState.INTERRUPTED
NO_TOKEN = PushState.NO_TOKEN
BLOCKED = PushState.BLOCKED
FAILED = PushState.FAILED

_SHOWN = {BLOCKED: INTERRUPTED, FAILED: OVERDUE}  # replies have only the documented states
EXCUSES = {
    BLOCKED: "pushes could not reach the cluster",
    WAITING: "waiting for the first push",
    INTERRUPTED: "waiting for the next push after maintenance or an interruption of the cluster",
    NO_TOKEN: "a transfer or a restore has ended its push token or access file; it needs a new one",
}
OUTCOMES = {ON_TIME: HIT, OVERDUE: MISSED, FAILED: MISSED, **dict.fromkeys(EXCUSES, EXCUSED)}


class TokenChange(StrEnum):
    """What a change in the audit trail did to a job's token."""

    NEW = "new"
    KEPT = "kept"
    ENDED = "ended"
    RESTORED = "restored"  # by an undo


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
    former_url: Annotated[str, Rules.FORMER_DOMAINS] = ""  # at which it pushes, unless that is web.url
    told_url: Annotated[str, Rules.FORMER_DOMAINS] = ""  # that its owner was last given, unless it is web.url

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

    def forgive(self) -> None:
        """Forget the job's silence, because an outage that was detected only now may have caused it."""
        self.was_overdue = False
        self.silent_ms = 0

    def schedule(self) -> dict[str, Any]:
        """Return the fields that the audit trail has."""
        return {"every_s": self.every_s, "grace_s": self.grace_s}


class EndedToken(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A job that a retirement or a transfer has ended. An undo gives it back, but only to the same owner."""

    owner: str
    job: Job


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
    follower; rebuilt after a snapshot. former_urls: by URL; it has every job's `former_url`.
    ended: by follower, until it gets another token."""

    def __init__(self) -> None:
        self.jobs: dict[str, Job] = {}
        self.ended: dict[str, EndedToken] = {}
        self.received_at = self.interrupted_at = self.blocked_at = 0
        self.ingress = Ingress()
        self.former_urls: dict[str, FormerUrl] = {}
        self.by_key: dict[str, str] = {}

    def put(self, name: str, job: Job | None) -> None:
        """Replace or remove a follower's job."""
        if before := self.jobs.pop(name, None):
            self.by_key.pop(before.key, None)
        if job is not None:
            self.jobs[name] = job
            if job.key:
                self.by_key[job.key] = name
                self.ended.pop(name, None)

    def can_restore(self, name: str, owner: str) -> bool:
        """Whether a follower has an ended token of this owner, which was not given to another follower."""
        ended = self.ended.get(name)
        return ended is not None and ended.owner == owner and ended.job.key not in self.by_key

    def restored_job(self, name: str, at_ms: int) -> Job:
        """Return the job of a follower's ended token, as it continues at this moment."""
        job = copy(self.ended[name].job)
        job.issued_at = at_ms
        job.steady_from = 0
        job.waits_until = max(job.waits_until, at_ms + job.valid_ms)  # its pushes were refused
        if job.former_url not in self.former_urls:
            job.former_url = ""
        return job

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

    def settings_changed(self, old: Mapping[str, Any], new: Mapping[str, Any], at_ms: int) -> None:
        """Follow a change of web.url. old, new: the changed settings, as in the audit trail."""
        old_url = url_in(old.get(WEB_URL))
        new_url = url_in(new.get(WEB_URL))
        if old_url == new_url:
            return

        jobs = [job for job in self.jobs.values() if job.key and (job.issued_at or 0) <= at_ms]
        self.former_urls.pop(new_url, None)
        # No job uses a URL that was replaced before the owners were notified of it.
        if old_url and not all(job.former_url and job.told_url for job in jobs):
            tested = self.ingress if self.ingress.url == old_url else Ingress()
            self.former_urls[old_url] = FormerUrl(at_ms, tested.has_passed, tested.is_failing)
        for job in jobs:
            former_url = job.former_url or old_url
            told_url = job.told_url or old_url
            job.former_url = "" if former_url == new_url else former_url
            job.told_url = "" if told_url == new_url else told_url

    def note_host(self, job: Job, host: str, web_url: str, at_ms: int) -> None:
        """Conclude from the Host header of a push which URL the job uses."""
        matching = [url for url in self.former_urls if host_of(url) == host]
        is_current = host == host_of(web_url)
        if matching and not is_current:
            if job.former_url not in matching:
                job.former_url = matching[-1]
            former = self.former_urls[job.former_url]
            former.received_at = at_ms
            former.idle_ms = 0
        elif job.former_url in self.former_urls:
            # The header proves nothing if a proxy replaces it, or if only the path or the scheme has changed.
            has_new_host = is_current and job.former_url not in matching
            former = self.former_urls[job.former_url]
            if has_new_host or (former.is_failing and former.has_passed):
                job.former_url = ""
                job.told_url = ""

    def former_url_tested(self, url: str, at_ms: int, failing_since: int | None) -> None:
        """Note the leader's test of a former URL. failing_since: as for test_failed; None if it passes."""
        former = self.former_urls.get(url)
        if former is None:
            return

        if former.is_failing or failing_since is not None:
            former.blocked_at = at_ms
        former.is_failing = failing_since is not None
        if failing_since is None:
            former.has_passed = True
            return
        for job in self.jobs.values():
            if job.former_url == url and job.expires_at > failing_since and self._former_lost_at(job):
                job.forgive()

    def judge_former_urls(self, at_ms: int, interval_ms: int) -> None:
        """At the close of an interval: note the outages of the former URLs, and forget those without use."""
        for url, former in list(self.former_urls.items()):
            if former.is_failing:
                former.blocked_at = at_ms
            former.idle_ms += interval_ms
            if former.idle_ms > KEPT_MS:
                del self.former_urls[url]
                for job in self.jobs.values():
                    if job.former_url == url:
                        job.former_url = ""

    def jobs_by_former_url(self) -> Counter[str]:
        """Return how many jobs use each former URL. Any thread may call it."""
        jobs = list(self.jobs.values()) if self.former_urls else []
        return Counter(filter(None, (job.former_url for job in jobs)))

    def is_url_confirmed(self, web_url: str, at_ms: int) -> bool:
        """Whether owners may be sent to web.url. Until its test passes, it may be mistyped."""
        if self.ingress == Ingress(web_url, has_passed=True):
            return True
        formers = self.former_urls.values()
        return bool(formers) and all(
            not former.has_passed and at_ms >= former.replaced_at + UNTESTED_MS for former in formers
        )

    def is_blocked_at_former_url(self, name: str, since: int) -> bool:
        """Whether the job's former URL has had an outage after this moment."""
        return self._former_lost_at(self.jobs[name]) > since

    def _former_lost_at(self, job: Job) -> int:
        """Return the latest moment at which the job's former URL may have lost a push, or 0."""
        former = self.former_urls.get(job.former_url)
        if former is None:
            return 0
        return former.lost_at((job.pushed_at or job.issued_at or 0) + 1000 * job.every_s)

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
            job.forgive()

    def _gets_through(self, job: Job) -> bool:
        """Whether the job has pushed in spite of the failing test, and others still did when it was due."""
        last = job.pushed_at or 0
        return 0 < self.ingress.failed_at < last < self.received_at - 1000 * job.every_s

    def state(self, name: str, at_ms: int, terms: AllTerms) -> PushState:
        """Return the state of a follower's job. A reported failure lasts while a recovery could be pushed."""
        state = self._punctuality(name, at_ms, terms)
        return FAILED if self.jobs[name].reported_down and state not in (NO_TOKEN, BLOCKED) else state

    def _punctuality(self, name: str, at_ms: int, terms: AllTerms) -> PushState:
        """Return the state that follows from the times of the job's pushes.

        Maintenance counts only if it began while a push was valid. Otherwise a short window in each period
        would hide an outage of any length."""
        job = self.jobs[name]
        if not job.key:
            return NO_TOKEN

        valid_since = at_ms - job.valid_ms
        pushed_at = job.pushed_at or 0
        if pushed_at >= valid_since:
            return ON_TIME
        if at_ms <= job.waits_until:
            return WAITING

        due_at = pushed_at + job.valid_ms
        windows = terms.away_of(name, terms.of(name), pushed_at, due_at)
        had_maintenance = any(window.begins_at < due_at and window.until >= valid_since for window in windows)
        may_be_alive = job.silent_ms < DOUBTED * job.valid_ms
        is_blocked = self.blocked_at >= valid_since and not self._gets_through(job)
        is_blocked_at_former_url = bool(job.former_url) and self._former_lost_at(job) >= valid_since

        if may_be_alive and (is_blocked or is_blocked_at_former_url) and not job.was_overdue:
            return BLOCKED
        if had_maintenance or (may_be_alive and self.interrupted_at >= valid_since):
            return INTERRUPTED
        return OVERDUE

    def close_turn(self, name: str, at_ms: int, turn_ms: int, terms: AllTerms, rules: int) -> PushState:
        """Return the state at the close of a turn, and count the job's silence. Without that count, a nightly
        restart of the cluster would hide a dead daily job forever."""
        state = self._punctuality(name, at_ms, terms)
        lost_at = self.interrupted_at
        if state == BLOCKED:
            lost_at = max(lost_at, self.blocked_at, self._former_lost_at(self.jobs[name]))
        if state in (INTERRUPTED, BLOCKED, OVERDUE) and lost_at < at_ms - turn_ms:
            self.jobs[name].silent_ms += turn_ms
        if state == OVERDUE and rules >= Rules.PUSH_OUTAGES:
            self.jobs[name].was_overdue = True
        return self.state(name, at_ms, terms) if self.jobs[name].reported_down else state

    def status(self, name: str, at_ms: int, terms: AllTerms) -> PushStatus | None:
        """Return a follower's job as FOLLOWER INFO has it."""
        job = self.jobs.get(name)
        if job is None:
            return None

        state = self.state(name, at_ms, terms)
        return PushStatus(
            state=_SHOWN.get(state, state),
            every_s=job.every_s,
            grace_s=job.grace_s,
            issued_at=job.issued_at,
            pushed_at=job.pushed_at,
        )

    def recover(self, name: str, entry: AuditEntry) -> None:
        """Repeat a change from after a backup. The audit trail has no hashes, so a new token is lost."""
        settings = msgspec.json.decode(entry.new)
        change = settings["token"] if settings else TokenChange.ENDED
        job = self.jobs.get(name)
        if change == TokenChange.NEW:
            self.ended.pop(name, None)
        elif change == TokenChange.ENDED and job and job.key:
            self.ended[name] = EndedToken(entry.owner or "", job)

        if settings is None:
            self.put(name, None)
        elif change == TokenChange.KEPT and job:
            job.every_s = settings["every_s"]
            job.grace_s = settings["grace_s"]
        elif change == TokenChange.RESTORED and self.can_restore(name, entry.owner or ""):
            self.put(name, self.restored_job(name, entry.at))
        else:
            self.put(name, Job(settings["every_s"], settings["grace_s"]))

    def rebuild_derived(self) -> None:
        """Make what a snapshot leaves out."""
        self.by_key = {job.key: name for name, job in self.jobs.items() if job.key}
