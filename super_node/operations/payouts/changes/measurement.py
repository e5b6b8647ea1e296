"""Finds the changes in how the services are measured and scored: checks, push reports, readmissions, the
reward policy and the calendar.

Nobody knows what would have been measured without such a change. So it is always a row, and its amount is all
the pay that depends on it. The audit trail has no secrets, so the rows have none.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby
from typing import Any

from super_node.ledger.enrollment.audit_actions import ActKind, AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.measurement.pushes import TokenChange
from super_node.ledger.money.journal import as_decimal, exact
from super_node.ledger.money.payments import Line
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.operations.payouts.changes.baseline import Baseline
from super_node.operations.payouts.changes.change import Change, Changes
from super_node.operations.payouts.changes.inputs import Inputs, by_service, earns_nothing, owners_of, ratio
from super_node.operations.payouts.changes.service_differences import is_mostly, percent
from super_node.operations.payouts.changes.trail import authors_of
from super_node.operations.payouts.concern import ConcernCode
from super_node.operations.payouts.period_totals import earned_in
from super_node.raft.text.formatting import short_duration

# Every other key can decide on a ban, or on what is measured. That changes the pay for time too.
_ONLY_FOR_POINTS = {"rewards.reward", "rewards.penalty"}
_MAX_VERSIONS = 6
_Entries = Sequence[ListedAuditEntry]


def of_measurement(baseline: Baseline) -> Changes:
    """Return a row for each service whose measurement was changed, and one for each setting."""
    if not baseline.payout.period.until:  # it pays only what is owed
        return Changes([], [])
    return Changes([*_of_services(baseline), *_of_policy(baseline), *_of_calendar(baseline)], [])


def _by_period(baseline: Baseline, entries: _Entries) -> tuple[_Entries, _Entries]:
    """Return the entries of the previous period, and those from then to the end of the payout's period."""
    since = baseline.previous_period.until if baseline.previous_period else 0
    until = baseline.payout.period.until
    earlier = [entry for entry in entries if entry.at < since]
    return earlier, [entry for entry in entries if since <= entry.at < until]


def _has_rest(baseline: Baseline, earlier: _Entries, now: Inputs, before: Inputs) -> bool:
    """Whether the previous payout had less than nine tenths of these changes, or no pay to show for them."""
    previous = baseline.previous_period
    if previous is None or not earlier or not now.enrolled_ms:
        return False
    if earns_nothing(before.shares) and not earns_nothing(now.shares):
        return True
    if not is_mostly(previous.until - earlier[-1].at, previous.length_ms):
        return True

    # The effect may come later than the change, as with a long turn.
    figures = [now.uptime, before.uptime]
    if baseline.payout.plan.basis == "points":
        figures = [ratio(side.total.points_to_pay, side.total.weight_ms) for side in (now, before)]
    return not is_mostly(min(figures), max(figures))


def _row(baseline: Baseline, summary: str, lines: Sequence[Line], entries: _Entries, service: str) -> Change:
    """service: "" for a setting, on which all pay depends."""
    payout = baseline.payout
    amounts = [line.amount for line in lines] if service else [earned_in(payout.result)]
    previous = baseline.previous_period
    return Change(
        code=ConcernCode.MEASUREMENT,
        summary=summary,
        amount=as_decimal(sum(map(exact, amounts)), payout.plan.decimals),
        owners=owners_of(lines),
        service=service or None,
        authors=authors_of(entries),
        is_rest=bool(previous and entries and entries[-1].at < previous.until),
        is_whole_pay=True,
    )


def _from_to(versions: Sequence[str]) -> str:
    """Return "from A to B, then to C"."""
    first, *later = versions
    if len(later) > _MAX_VERSIONS:
        kept = later[1 - _MAX_VERSIONS :]
        later = [f"{len(later) - len(kept):,} versions that the audit trail lists", *kept]
    return f"from {first} to {', then to '.join(later)}"


# --- One service


def _of_services(baseline: Baseline) -> Iterator[Change]:
    if not baseline.trail.measurements:
        return

    lines = by_service(baseline.payout.result.lines)
    previous_shares = by_service(baseline.previous_shares or ())
    for service, all_entries in baseline.trail.measurements.items():
        now = Inputs(lines[service], 0)
        before = Inputs(previous_shares[service], 0)
        earlier, entries = _by_period(baseline, all_entries)
        if baseline.previous_period and earlier:
            earlier = _without_setup(baseline, earlier, baseline.previous_period, before)
        elif not before.enrolled_ms:
            entries = _without_setup(baseline, entries, baseline.payout.period, now)

        if not entries and not _is_set_back(earlier) and _has_rest(baseline, earlier, now, before):
            entries = earlier
        if not entries:
            continue

        summary = "; ".join(_in_words(entries))
        if now.enrolled_ms and before.enrolled_ms and percent(now.uptime) != percent(before.uptime):
            summary += f"; uptime {percent(now.uptime)}, was {percent(before.uptime)}"
        yield _row(baseline, summary, lines[service], entries, service)


def _without_setup(baseline: Baseline, entries: _Entries, period: ListedPeriod, inputs: Inputs) -> _Entries:
    """A first check or push token belongs to the enrollment, if it follows within a tenth of a period."""
    if not entries or entries[0].old:
        return entries

    first = entries[0]
    added = baseline.trail.added.get(first.follower or "")
    had_check = added is not None and "check" in added.new
    enrolled_before_ms = inputs.enrolled_ms - (period.until - first.at)
    return entries if had_check or 10 * enrolled_before_ms > period.length_ms else entries[1:]


def _is_set_back(entries: _Entries) -> bool:
    if not entries or any(entry.action != AuditAction.CHECK for entry in entries):
        return False
    if len(entries) < 2 or entries[0].old != entries[-1].new:
        return False
    # A hidden part may differ although both versions read the same.
    is_undone = len(entries) == 2 and entries[-1].act_kind == ActKind.UNDO
    return is_undone or "…" not in str(entries[0].old)


def _in_words(entries: _Entries) -> Iterator[str]:
    if checks := [entry for entry in entries if entry.action == AuditAction.CHECK]:
        yield _checks_in_words([checks[0].old, *(entry.new for entry in checks)])

    others = []
    for entry in entries:
        if entry.action == AuditAction.PUSH:
            others.append(_push_in_words(entry.old, entry.new))
        elif entry.action != AuditAction.CHECK:
            others.append("readmitted")
    yield from list(dict.fromkeys(others))[-_MAX_VERSIONS:]


def _checks_in_words(checks: Sequence[Mapping[str, Any] | None]) -> str:
    """Return each version's URLs, and the options in which the versions differ."""
    if not any(checks):  # their owner was erased
        return "health check changed"

    options = [_options(check) for check in checks if check]
    common = set(options[0]).intersection(*options)
    versions = []
    for check in checks:
        if not check:
            versions.append("none")
            continue
        urls = " and ".join(endpoint["url"] for endpoint in (check, *check.get("also", ())))
        differing = ", ".join(option for option in _options(check) if option not in common)
        versions.append(f"{urls} ({differing})" if differing else urls)

    if len(set(versions)) == 1:
        return f"health check changed in a hidden part of {versions[0]}, such as a query or a password"
    return f"health check changed {_from_to(versions)}"


def _options(check: Mapping[str, Any]) -> list[str]:
    options = []
    for number, endpoint in enumerate((check, *check.get("also", ())), start=1):
        suffix = f" in check {number}" if number > 1 else ""
        for name, value in endpoint.items():
            if name not in ("url", "also", "secrets_index"):
                options.append(f"{name.replace('_', ' ')} {_value(value)}{suffix}")
    return options


def _value(value: Any) -> str:
    if isinstance(value, dict):
        return " ".join(map(_value, value.values()))
    if isinstance(value, list):
        return " and ".join(map(_value, value))
    return str(value)


def _push_in_words(old: Mapping[str, Any] | None, new: Mapping[str, Any] | None) -> str:
    if not (old and new) or _schedule(old) != _schedule(new):
        return f"push reports changed {_from_to([_schedule(old), _schedule(new)])}"
    return "new push token" if new["token"] == TokenChange.NEW else "push reports changed"


def _schedule(job: Mapping[str, Any] | None) -> str:
    if not job:
        return "none"
    return f"every {short_duration(job['every_s'])} with {short_duration(job['grace_s'])} of grace"


# --- Settings


def _of_policy(baseline: Baseline) -> Iterator[Change]:
    lines = baseline.payout.result.lines
    ignored = set() if baseline.payout.plan.basis == "points" else _ONLY_FOR_POINTS
    all_entries = [entry for entry in baseline.trail.policies if entry.new.keys() - ignored]
    if not (all_entries and lines):
        return

    if baseline.previous is None:  # the policy with which the fleet was enrolled is no change
        first_added = min((entry.serial for entry in baseline.trail.added.values()), default=0)
        all_entries = [entry for entry in all_entries if entry.serial > first_added]

    earlier, entries = _by_period(baseline, all_entries)
    is_lasting = any(values[0] != values[-1] for values in _values_by_key(earlier, ignored).values())
    previous_shares = baseline.previous_shares or ()
    if is_lasting and _has_rest(baseline, earlier, Inputs(lines, 0), Inputs(previous_shares, 0)):
        entries = [*earlier, *entries]

    if entries:
        changed = [f"{key} {_from_to(values)}" for key, values in _values_by_key(entries, ignored).items()]
        yield _row(baseline, f"reward policy changed: {'; '.join(changed)}", lines, entries, "")


def _values_by_key(entries: _Entries, ignored: set[str]) -> dict[str, list[str]]:
    """Return the values that each key has had, oldest first."""
    by_key: dict[str, list[str]] = {}
    for entry in entries:
        for key, value in entry.new.items():
            if key not in ignored:
                by_key.setdefault(key, []).extend([_value(entry.old[key]), _value(value)])
    return {key: [value for value, _ in groupby(values)] for key, values in by_key.items()}


def _of_calendar(baseline: Baseline) -> Iterator[Change]:
    """A plan's amounts are for one period of any length, and a new time zone moves a period's end."""
    previous = baseline.previous_period
    period = baseline.payout.period
    if previous is None:
        return

    changed = []
    if previous.kind != period.kind:
        changed.append(f"pay period changed {_from_to([previous.kind, period.kind])}")
    if previous.zone != period.zone:
        changed.append(f"time zone changed {_from_to([previous.zone, period.zone])}")
    if changed:
        entries = [entry for entry in baseline.trail.calendars if entry.at < period.until]
        yield _row(baseline, "; ".join(changed), baseline.payout.result.lines, entries, "")
