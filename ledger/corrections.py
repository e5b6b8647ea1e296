"""FLEET EXCUSE: turns past downtime into maintenance, on record. Points stay as they are.

A correction for a group or for all followers is made in pieces, so that it holds nothing up. The ledger keeps
how far it got, so it does not matter who repeats the command.
"""

from __future__ import annotations

import msgspec

from commands import WRITE, RefusedError, Reply, Words, command
from ledger import arguments, times, windows
from ledger.followers import OUTSIDE, Follower
from ledger.policy import Spans
from ledger.records import Correction, CorrectionRow
from ledger.state import Context, Ledger
from ledger.terms import FormerOwner
from ledger.uptime import DOWN, overlap_ms
from runtime.rules import Rules

MAX_CORRECTIONS = 100_000
_MAX_EXAMINED, _MAX_CHANGED = 2000, 200  # followers, in one piece


@command(
    "FLEET EXCUSE id from until reason [FOLLOWER name | GROUP text]",
    WRITE,
    on=Ledger,
    words=(6, 8),
    admin=True,
    group="fleet",
    rules=Rules.OWNERS,
    help="Turns past downtime into maintenance, once per id; repeat it until done equals total",
)
def excuse(ledger: Ledger, context: Context, words: Words) -> Reply:
    correction_id, wanted = arguments.claim_id(words[2], "correction"), _parse(ledger, context, words)
    correction = ledger.corrections.get(correction_id)
    if correction is None:
        correction = _begin(ledger, context, correction_id, wanted)
    elif not _is_retry(correction, wanted, words):
        raise RefusedError(f"ERR the id '{correction_id}' was used for another correction: take a new id")
    changed, end = 0, min(correction.done + _MAX_EXAMINED, correction.total)
    for follower in ledger.followers.in_order[correction.done : end]:
        correction.done += 1
        in_group = follower.kind == OUTSIDE and correction.group in ("", ledger.terms.of(follower.id).group)
        if follower.id == correction.follower or (in_group and not correction.follower):
            changed += _correct(ledger, context, follower, correction_id, correction)
            if changed == _MAX_CHANGED:
                break
    ledger.events.worked_on += changed
    counts = ("done", "total", "followers", "excused_ms", "incomplete")
    return {"from": correction.begins_at, "until": correction.until} | {
        name: getattr(correction, name) for name in counts
    }


def _parse(ledger: Ledger, context: Context, words: Words) -> Correction:
    begins_at, until = times.moment(words[3], context), times.moment(words[4], context)
    reason = arguments.reason(words[5])
    given = arguments.options(words[6:], ("follower", "group"))
    if not 0 <= begins_at < until <= context.at_ms + times.JUST_NOW_MS:
        raise RefusedError(
            "ERR a correction begins before it ends, and ends now at the latest: "
            "FLEET ANNOUNCE sets a future window"
        )
    until = min(until, context.at_ms)
    if "follower" in given:
        follower = ledger.known(arguments.follower_id(given["follower"]))
        return Correction(begins_at, until, reason, follower.id, "", follower.ordinal, follower.ordinal + 1)
    group = windows.parse_group(given)
    return Correction(begins_at, until, reason, "", group, 0, len(ledger.followers.in_order))


def _is_retry(first: Correction, wanted: Correction, words: Words) -> bool:
    return (
        (first.follower, first.group, first.reason) == (wanted.follower, wanted.group, wanted.reason)
        and (first.begins_at == wanted.begins_at or times.is_relative(words[3]))
        and (abs(first.until - wanted.until) <= times.JUST_NOW_MS or times.is_relative(words[4]))
    )


def _begin(ledger: Ledger, context: Context, correction_id: str, correction: Correction) -> Correction:
    windows.require_group(ledger, correction.group)
    if len(ledger.corrections) >= MAX_CORRECTIONS:
        raise RefusedError(f"ERR the ledger is full: it holds {MAX_CORRECTIONS} corrections")
    ledger.corrections[correction_id] = correction
    shown = {"id": correction_id, "from": correction.begins_at, "until": correction.until}
    shown |= {"reason": correction.reason, "group": correction.group or None}
    ledger.audit(context, "correction", None, shown, follower=correction.follower or None)
    return correction


def _correct(
    ledger: Ledger, context: Context, follower: Follower, correction_id: str, correction: Correction
) -> bool:
    """Excuse one follower's downtime in the window. Return whether its row has changed."""
    begin, end, account = correction.begins_at, correction.until, ledger.account_of(follower)
    correction.incomplete += account.may_lack_outages_after(begin)
    is_down = account.health == DOWN and not account.retired and account.since < end
    if not is_down and not any(
        each.begins_at < end and begin < (each.until or 0) for each in account.past_outages()
    ):
        return False
    ledger.begin_day(follower, context)
    if is_down and account.until < end:
        ledger.count_time(follower, context)
    account = ledger.account_of(follower)
    old = {"down_s": account.down_ms / 1000}
    ended, spans = account.excuse(begin, end)
    if ended:
        ledger.note_outage(follower, context, ended)
    follower.account = account.encode()
    ledger.changed(follower, context)
    if spans:
        correction.followers += 1
        correction.excused_ms += overlap_ms(spans, end)
        row = CorrectionRow(
            follower.id, correction_id, context.at_ms, correction.reason, spans, context.index
        )
        ledger.for_mongodb(row)
        formers = ledger.terms.of(follower.id).former_owners
        ledger.put_terms(follower, context, former_owners=tuple(_corrected(each, spans) for each in formers))
        new = {"down_s": account.down_ms / 1000, "id": correction_id, "reason": correction.reason}
        ledger.audit(context, "excuse", old, new, follower=follower.id)
    return True


def _corrected(former: FormerOwner, spans: Spans) -> FormerOwner:
    excused_ms = overlap_ms(spans, former.until)
    return msgspec.structs.replace(
        former, down_ms=former.down_ms - excused_ms, maintenance_ms=former.maintenance_ms + excused_ms
    )
