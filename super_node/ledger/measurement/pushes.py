"""Push reports: a follower requests /push/TOKEN on its own schedule, and knows nothing of intervals.

A push is valid for the job's period and grace time. A turn is a hit if a push is valid when the turn closes.
It is a miss only if the job could have pushed during all that time. push_commands.py has the commands.

The tokens are not part of the followers' terms, because MongoDB stores those.
"""

from __future__ import annotations

from typing import Any

import msgspec

from super_node.ledger.enrollment.followers import EXCUSED, HIT, MISSED
from super_node.ledger.enrollment.terms import AllTerms

MAX_TOKENS = 20_000
EVERY_S, LONGEST_S = 60, 86_400  # the default period; the longest period or grace time
SETUP_S = 86_400  # for installing a new token
MAX_SPACING_MS = 10_000
DOUBTED = 2  # periods with their grace times: interruptions excuse no longer silence
AUDITED = "push"  # the action in the audit trail
NEW, KEPT, ENDED = "new", "kept", "ended"  # what an audited change did to the token

# The states of a job.
ON_TIME, OVERDUE = "on_time", "overdue"
WAITING, INTERRUPTED, NO_TOKEN = "waiting", "interrupted", "no_token"
EXCUSES = {
    WAITING: "waiting for the first push",
    INTERRUPTED: "waiting for the next push after maintenance or an interruption of the cluster",
    NO_TOKEN: "a transfer or a restore has ended its push token; the operator must create a new token",
}
OUTCOMES = {ON_TIME: HIT, OVERDUE: MISSED, **dict.fromkeys(EXCUSES, EXCUSED)}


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

    @property
    def spacing_ms(self) -> int:
        """For how long after logging a push a node logs no further push."""
        return min(100 * self.every_s, MAX_SPACING_MS)

    @property
    def valid_ms(self) -> int:
        """For how long a logged push is valid. It also stands for the pushes that were not logged."""
        return 1000 * (self.every_s + self.grace_s) + self.spacing_ms

    def schedule(self) -> dict[str, Any]:
        """Return the fields that replies and the audit trail have."""
        return {"every_s": self.every_s, "grace_s": self.grace_s}


class Pushes:
    """jobs: by follower. received_at: the latest push of any follower. interrupted_at: the latest moment at
    which the cluster may have lost a push. by_key: each token's follower; rebuilt after a snapshot."""

    def __init__(self) -> None:
        self.jobs: dict[str, Job] = {}
        self.received_at = self.interrupted_at = 0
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

    def state(self, name: str, at_ms: int, terms: AllTerms) -> str:
        """Return the state of a follower's job.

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
        may_be_lost = self.interrupted_at >= since and job.silent_ms < DOUBTED * job.valid_ms
        return INTERRUPTED if was_away or may_be_lost else OVERDUE

    def close_turn(self, name: str, at_ms: int, turn_ms: int, terms: AllTerms) -> str:
        """Return the state at the close of a turn, and count the job's silence. Without that count, a nightly
        restart of the cluster would hide a dead daily job forever."""
        state = self.state(name, at_ms, terms)
        if state in (INTERRUPTED, OVERDUE) and self.interrupted_at < at_ms - turn_ms:
            self.jobs[name].silent_ms += turn_ms
        return state

    def shown(self, name: str, at_ms: int, terms: AllTerms) -> dict[str, Any] | None:
        """Return a follower's job as FOLLOWER INFO has it."""
        if (job := self.jobs.get(name)) is None:
            return None
        times = {"issued_at": job.issued_at, "pushed_at": job.pushed_at}
        return {"state": self.state(name, at_ms, terms), **job.schedule(), **times}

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
