"""The commands for push reports (pushes.py). The log contains only the hashes of the tokens."""

from __future__ import annotations

from copy import copy
from typing import Annotated

import msgspec

from super_node.commands import ANY, OK, READ, WRITE, Reach, RefusedError, Reply
from super_node.ledger import arguments, timekeeping
from super_node.ledger.arguments import LookupKey
from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.followers import ACTIVE, LEFT, MISSED, Follower
from super_node.ledger.enrollment.parameters import KnownOutsideFollower
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.handlers import WithLedger, handler
from super_node.ledger.measurement import counting, lockouts, pushes
from super_node.ledger.measurement.push_urls import host_of, url_in
from super_node.ledger.measurement.pushes import EndedToken, Job, TokenChange, default_grace_s
from super_node.ledger.measurement.uptime import DOWN
from super_node.ledger.notification.notice_kinds import MovedNotice
from super_node.ledger.settings import WEB_URL
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

UNKNOWN_TOKEN = "NOFOLLOWER this push token is unknown or was revoked: ask the operator for a new token"


@handler(
    "FOLLOWER PUSH name [TOKEN hash] [EVERY period] [GRACE time] [OFF]",
    WRITE,
    arity=(3, ANY),
    reach=Reach.FOLLOWER,
    admin=True,
    group="followers",
    help="Sets the token and the schedule of a follower's reports to /push/TOKEN; OFF revokes the token",
)
def set_push(
    ledger: Ledger,
    context: Context,
    follower: KnownOutsideFollower,
    *,
    token: bytes | None = None,
    every: bytes | None = None,
    grace: bytes | None = None,
    off: bool = False,
) -> Reply:
    if off:
        if token is not None or every is not None or grace is not None:
            raise RefusedError("ERR OFF takes no other option")
        revoke(ledger, context, follower)
        ledger.pushes.ended.pop(follower.id, None)
        return OK

    name = follower.id
    before = ledger.pushes.jobs.get(name)
    job = _changed(before, token, every, grace)
    if ledger.timesheet_of(follower).retired:
        raise RefusedError(f"ERR {name} is retired: enroll it again first")
    if not job.key or ledger.pushes.by_key.get(job.key, name) != name:
        raise RefusedError(f"ERR {name} needs a token of its own: give TOKEN and the hash of a new secret")
    if before is None and len(ledger.pushes.jobs) >= pushes.MAX_TOKENS:
        raise RefusedError(f"ERR {pushes.MAX_TOKENS} followers have a push token: revoke one first")
    if job == before:
        return OK

    is_new = before is None or job.key != before.key
    if is_new:
        job.issued_at = context.at_ms
        job.former_url = ""
        job.told_url = ""
    if before is None or not _counts_as_down(ledger, name, context.at_ms):
        job.steady_from = 0
        wait_ms = before.valid_ms if before and not is_new else max(1000 * pushes.SETUP_S, job.valid_ms)
        job.waits_until = max(job.waits_until, context.at_ms + wait_ms)
    _put(ledger, context, follower, job, TokenChange.NEW if is_new else TokenChange.KEPT)
    return OK


def _counts_as_down(ledger: Ledger, name: str, at_ms: int) -> bool:
    """Whether the job's turns are misses. A new token must not hide such an outage."""
    if name in ledger.lockouts:
        return False
    return pushes.OUTCOMES[ledger.pushes.state(name, at_ms, ledger.terms)] == MISSED


def _changed(before: Job | None, token: bytes | None, every: bytes | None, grace: bytes | None) -> Job:
    """Return the job with these options. A default grace time follows the period. Raises RefusedError."""
    job = copy(before) if before else Job(pushes.EVERY_S, default_grace_s(pushes.EVERY_S))
    has_default = job.grace_s == default_grace_s(job.every_s)
    if token is not None:
        job.key = arguments.secret_hash(token).decode()
    if every is not None:
        job.every_s = arguments.duration(every, "EVERY", 1, pushes.LONGEST_S)
    if grace is not None:
        job.grace_s = arguments.duration(grace, "GRACE", 1, pushes.LONGEST_S)
    elif has_default:
        job.grace_s = default_grace_s(job.every_s)
    return job


def _put(ledger: Ledger, context: Context, follower: Follower, job: Job | None, token: TokenChange) -> None:
    before = ledger.pushes.jobs.get(follower.id)
    if counting.absence_of(ledger, follower):
        # With a job, a banned follower's turns count its time from here on.
        timekeeping.count_until_now(ledger, context, follower)
        timekeeping.note_change(ledger, context, follower)

    old = before.schedule() if before else None
    new = job.schedule() | {"token": token} if job else None
    ledger.audit(context, AuditAction.PUSH, old, new, follower=follower.id)
    ledger.pushes.put(follower.id, job)


def revoke(ledger: Ledger, context: Context, follower: Follower) -> None:
    """End a follower's push reports, if it has any."""
    if follower.id in ledger.pushes.jobs:
        _put(ledger, context, follower, None, TokenChange.ENDED)


def end_token(ledger: Ledger, context: Context, follower: Follower) -> None:
    """End the former owner's token at a transfer. The follower is unmeasured until it has a new token."""
    keep_for_undo(ledger, context, follower)
    if (job := ledger.pushes.jobs.get(follower.id)) and job.key:
        _put(ledger, context, follower, Job(job.every_s, job.grace_s), TokenChange.ENDED)


def keep_for_undo(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Before a retirement or a transfer: remember the follower's token, and whose it is."""
    job = ledger.pushes.jobs.get(follower.id)
    if context.rules >= Rules.ACTS and job and job.key:
        ledger.pushes.ended[follower.id] = EndedToken(ledger.terms.of(follower.id).owner, job)


def restore_token(ledger: Ledger, context: Context, follower: Follower) -> None:
    """In an undo: accept an ended token again, if the follower is enrolled and has that token's owner."""
    name = follower.id
    is_enrolled = not ledger.timesheet_of(follower).retired
    if is_enrolled and ledger.pushes.can_restore(name, ledger.terms.of(name).owner):
        _put(ledger, context, follower, ledger.pushes.restored_job(name, context.at_ms), TokenChange.RESTORED)


def await_new_access(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Leave a self-reporting follower unmeasured until it reports again, because it has lost its access."""
    if follower.state != ACTIVE or counting.is_probed(ledger, follower) or follower.id in ledger.pushes.jobs:
        return
    if ledger.timesheet_of(follower).health != DOWN:
        _put(ledger, context, follower, _changed(None, None, None, None), TokenChange.ENDED)


def reported(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Stop waiting for a token or a first push, because the follower has sent FOLLOWER REPORT instead."""
    if job := ledger.pushes.jobs.get(follower.id):
        job.waits_until = 0
        if not job.key:
            revoke(ledger, context, follower)


def _job_of(ledger: Ledger, _context: Context, key: bytes) -> Job:
    name = ledger.pushes.by_key.get(key.decode("latin-1"))
    if name is None:
        raise RefusedError(UNKNOWN_TOKEN)
    follower = ledger.known(name)
    if follower.state == LEFT or follower.departed:
        raise RefusedError(f"NOFOLLOWER {name} has left or was removed: ask the operator to enroll it again")
    return ledger.pushes.jobs[name]


JobOfToken = Annotated[Job, WithLedger(_job_of)]
FailingMs = Annotated[int, arguments.integer_named("failing_ms", low=0)]


@handler("~SPACING hash", READ, group="internal", help="Returns the ms between logged pushes")
def spacing(_ledger: Ledger, _context: Context, job: JobOfToken) -> int:
    is_first = job.waits_until and not job.steady_from
    return 0 if is_first or job.reported_down else job.spacing_ms


@handler("~PUSH hash [host]", WRITE, group="internal", help="Records a push")
def push(ledger: Ledger, context: Context, job: JobOfToken, host: LookupKey | None = None) -> Reply:
    _record(ledger, context, job, host, is_down=False)
    return OK


@handler(
    "~PUSHDOWN hash [host]",
    WRITE,
    group="internal",
    help="Records a push which reports that the service is down",
)
def push_down(ledger: Ledger, context: Context, job: JobOfToken, host: LookupKey | None = None) -> Reply:
    _record(ledger, context, job, host, is_down=True)
    return OK


def _record(ledger: Ledger, context: Context, job: Job, host: str | None, *, is_down: bool) -> None:
    """Record a push. host: the request's Host header, which the nodes add since Rules.FORMER_DOMAINS."""
    if host is not None and ledger.pushes.former_urls:
        ledger.pushes.note_host(job, host_of(host), _web_url(ledger), context.at_ms)

    lockouts.note_push(ledger, job)
    if context.rules >= Rules.PUSH_SETUP:
        job.note_setup(context.at_ms)
    else:
        job.waits_until = 0

    ledger.pushes.received_at = context.at_ms
    job.pushed_at = context.at_ms
    job.silent_ms = 0
    job.was_overdue = False
    job.reported_down = is_down


@handler(
    "~INGRESS url [failing_ms]",
    WRITE,
    group="internal",
    help="The leader's test of web.url passes, or has been failing for at most this long",
)
def ingress_tested(
    ledger: Ledger, context: Context, url: LookupKey, failing_ms: FailingMs | None = None
) -> Reply:
    if failing_ms is not None:
        since = context.at_ms - failing_ms
        ledger.pushes.test_failed(url, context.at_ms, since)
    else:
        ledger.pushes.test_passed(url, context.at_ms)
    return OK


@handler(
    "~FORMERURL url [failing_ms]",
    WRITE,
    group="internal",
    help="The leader's test of a former web.url passes, or has been failing for at most this long",
)
def former_url_tested(
    ledger: Ledger, context: Context, raw_url: bytes, failing_ms: FailingMs | None = None
) -> Reply:
    since = None if failing_ms is None else context.at_ms - failing_ms
    ledger.pushes.former_url_tested(raw_url.decode(errors="replace"), context.at_ms, since)
    return OK


def _web_url(ledger: Ledger) -> str:
    return url_in(ledger.settings.get(WEB_URL))


def announce_url(ledger: Ledger, context: Context) -> None:
    """Add a notice for each job whose owner has not been given web.url, once that URL works.

    The notices also wait for a notifier that knows their kind."""
    outdated = {name: job for name, job in ledger.pushes.jobs.items() if job.told_url}
    if not outdated or not ledger.notices.sends_moves:
        return
    url = _web_url(ledger)
    if not url or not ledger.pushes.is_url_confirmed(url, context.at_ms):
        return

    for name, job in outdated.items():
        notice = MovedNotice(follower=name, old_url=job.former_url or job.told_url, new_url=url)
        ledger.notices.announce(context, notice)
        job.told_url = ""


def repeat_url_change(ledger: Ledger, entry: AuditEntry) -> None:
    """Follow a change of web.url that is known only from the audit trail."""
    if entry.action == AuditAction.SETTINGS:
        old = msgspec.json.decode(entry.old)
        new = msgspec.json.decode(entry.new)
        ledger.pushes.settings_changed(old, new, entry.at)


def catch_up_with_url(ledger: Ledger, at_ms: int) -> None:
    """Follow the changes of web.url that were made during the upgrade to Rules.FORMER_DOMAINS."""
    for entry in ledger.audit_trail.entries:
        if entry.at > at_ms - DAY_MS:
            repeat_url_change(ledger, entry)
