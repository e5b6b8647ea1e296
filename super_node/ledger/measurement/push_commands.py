"""The commands for push reports (pushes.py). The log contains only the hashes of the tokens."""

from __future__ import annotations

from copy import copy
from functools import partial

import msgspec

from super_node.commands import ANY, OK, READ, WRITE, Reach, RefusedError, Reply, Words, command
from super_node.ledger import arguments
from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.enrollment.followers import LEFT, MISSED, Follower
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.measurement import pushes
from super_node.ledger.measurement.push_urls import host_of, url_in
from super_node.ledger.measurement.pushes import Job, default_grace_s
from super_node.ledger.notification.notices import MOVED
from super_node.ledger.settings import AUDITED, WEB_URL
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

UNKNOWN_TOKEN = "NOFOLLOWER this push token is unknown or was revoked: ask the operator for a new token"

_command = partial(command, on=Ledger, rules=Rules.PUSHES)


@_command(
    "FOLLOWER PUSH name [TOKEN hash] [EVERY period] [GRACE time] [OFF]",
    WRITE,
    words=(3, ANY),
    reach=Reach.FOLLOWER,
    admin=True,
    group="followers",
    help="Sets the token and the schedule of a follower's reports to /push/TOKEN; OFF revokes the token",
)
def set_push(ledger: Ledger, context: Context, words: Words) -> Reply:
    follower = ledger.known(arguments.outside_id(words[2]))
    given = arguments.options(words[3:], ("token", "every", "grace"), ("off",))
    if "off" in given:
        if len(given) > 1:
            raise RefusedError("ERR OFF takes no other option")
        revoke(ledger, context, follower)
        return OK
    name, before = follower.id, ledger.pushes.jobs.get(follower.id)
    job = _changed(before, given)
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
    if before is None or pushes.OUTCOMES[ledger.pushes.state(name, context.at_ms, ledger.terms)] != MISSED:
        job.steady_from = 0
        wait_ms = before.valid_ms if before and not is_new else max(1000 * pushes.SETUP_S, job.valid_ms)
        job.waits_until = max(job.waits_until, context.at_ms + wait_ms)
    _put(ledger, context, follower, job, pushes.NEW if is_new else pushes.KEPT)
    return OK


def _changed(before: Job | None, given: dict[str, bytes]) -> Job:
    """Return the job with these options. A default grace time follows the period. Raises RefusedError."""
    job = copy(before) if before else Job(pushes.EVERY_S, default_grace_s(pushes.EVERY_S))
    has_default = job.grace_s == default_grace_s(job.every_s)
    if "token" in given:
        job.key = arguments.secret_hash(given["token"]).decode()
    if "every" in given:
        job.every_s = arguments.duration(given["every"], "EVERY", 1, pushes.LONGEST_S)
    if "grace" in given:
        job.grace_s = arguments.duration(given["grace"], "GRACE", 1, pushes.LONGEST_S)
    elif has_default:
        job.grace_s = default_grace_s(job.every_s)
    return job


def _put(ledger: Ledger, context: Context, follower: Follower, job: Job | None, token: str) -> None:
    before = ledger.pushes.jobs.get(follower.id)
    if ledger.absence(follower):  # with a job, a banned follower's turns count its time from here on
        ledger.count_time(follower, context)
        ledger.changed(follower, context)
    old, new = before and before.schedule(), job and job.schedule() | {"token": token}
    ledger.audit(context, pushes.AUDITED, old, new, follower=follower.id)
    ledger.pushes.put(follower.id, job)


def revoke(ledger: Ledger, context: Context, follower: Follower) -> None:
    """End a follower's push reports, if it has any."""
    if follower.id in ledger.pushes.jobs:
        _put(ledger, context, follower, None, pushes.ENDED)


def end_token(ledger: Ledger, context: Context, follower: Follower) -> None:
    """End the former owner's token at a transfer. The follower is unmeasured until it has a new token."""
    if (job := ledger.pushes.jobs.get(follower.id)) and job.key:
        _put(ledger, context, follower, Job(job.every_s, job.grace_s), pushes.ENDED)


def reported(ledger: Ledger, context: Context, follower: Follower) -> None:
    """Stop waiting for a token or a first push, because the follower has sent FOLLOWER REPORT instead."""
    if job := ledger.pushes.jobs.get(follower.id):
        job.waits_until = 0
        if not job.key:
            revoke(ledger, context, follower)


def _job_of(ledger: Ledger, key: bytes) -> Job:
    name = ledger.pushes.by_key.get(key.decode("latin-1"))
    if name is None:
        raise RefusedError(UNKNOWN_TOKEN)
    follower = ledger.known(name)
    if follower.state == LEFT or follower.departed:
        raise RefusedError(f"NOFOLLOWER {name} has left or was removed: ask the operator to enroll it again")
    return ledger.pushes.jobs[name]


@_command("~SPACING hash", READ, words=2, group="internal", help="Returns the ms between logged pushes")
def spacing(ledger: Ledger, _context: Context, words: Words) -> Reply:
    job = _job_of(ledger, words[1])
    is_first = job.waits_until and not job.steady_from
    return 0 if is_first or job.reported_down else job.spacing_ms


@_command("~PUSH hash [host]", WRITE, words=(2, 3), group="internal", help="Records a push")
def push(ledger: Ledger, context: Context, words: Words) -> Reply:
    _record(ledger, context, words, is_down=False)
    return OK


@_command(
    "~PUSHDOWN hash [host]",
    WRITE,
    words=(2, 3),
    rules=Rules.PUSHED_FAILURES,
    group="internal",
    help="Records a push which reports that the service is down",
)
def push_down(ledger: Ledger, context: Context, words: Words) -> Reply:
    _record(ledger, context, words, is_down=True)
    return OK


def _record(ledger: Ledger, context: Context, words: Words, *, is_down: bool) -> None:
    """The nodes add the request's Host header since Rules.FORMER_DOMAINS."""
    job = _job_of(ledger, words[1])
    if words[2:] and ledger.pushes.former_urls:
        host = host_of(words[2].decode("latin-1"))
        ledger.pushes.note_host(job, host, _web_url(ledger), context.at_ms)
    if context.rules >= Rules.PUSH_SETUP:
        job.note_setup(context.at_ms)
    else:
        job.waits_until = 0
    job.pushed_at = ledger.pushes.received_at = context.at_ms
    job.silent_ms = 0
    job.was_overdue = False
    job.reported_down = is_down


@_command(
    "~INGRESS url [failing_ms]",
    WRITE,
    words=(2, 3),
    rules=Rules.PUSH_OUTAGES,
    group="internal",
    help="The leader's test of web.url passes, or has been failing for at most this long",
)
def ingress_tested(ledger: Ledger, context: Context, words: Words) -> Reply:
    url = words[1].decode("latin-1")
    if words[2:]:
        since = context.at_ms - arguments.integer(words[2], "failing_ms", low=0)
        ledger.pushes.test_failed(url, context.at_ms, since)
    else:
        ledger.pushes.test_passed(url, context.at_ms)
    return OK


@_command(
    "~FORMERURL url [failing_ms]",
    WRITE,
    words=(2, 3),
    rules=Rules.FORMER_DOMAINS,
    group="internal",
    help="The leader's test of a former web.url passes, or has been failing for at most this long",
)
def former_url_tested(ledger: Ledger, context: Context, words: Words) -> Reply:
    since = context.at_ms - arguments.integer(words[2], "failing_ms", low=0) if words[2:] else None
    ledger.pushes.former_url_tested(words[1].decode(errors="replace"), context.at_ms, since)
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
        ledger.notices.add(context, MOVED, name, text=f"{job.former_url or job.told_url} {url}")
        job.told_url = ""


def repeat_url_change(ledger: Ledger, entry: AuditEntry) -> None:
    """Follow a change of web.url that is known only from the audit trail."""
    if entry.action == AUDITED:
        old = msgspec.json.decode(entry.old)
        new = msgspec.json.decode(entry.new)
        ledger.pushes.settings_changed(old, new, entry.at)


def catch_up_with_url(ledger: Ledger, at_ms: int) -> None:
    """Follow the changes of web.url that were made during the upgrade to Rules.FORMER_DOMAINS."""
    for entry in ledger.audit_trail.entries:
        if entry.at > at_ms - DAY_MS:
            repeat_url_change(ledger, entry)
