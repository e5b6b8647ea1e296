"""Decides the turns of a closing interval: which have passed, and whether the misses are excused."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from itertools import chain, compress
from typing import NamedTuple

from super_node.ledger import arguments
from super_node.ledger.enrollment.followers import EXCUSED, HIT, MEMBER, MISSED
from super_node.ledger.enrollment.terms import Terms
from super_node.ledger.measurement import counting, first_reports, lockouts, push_commands, pushes, unmeasured
from super_node.ledger.measurement.findings import Findings
from super_node.ledger.measurement.intervals import ClosedInterval, Decided, OpenInterval, Verdict
from super_node.ledger.measurement.uptime_replies import PushState
from super_node.ledger.state import Context, Ledger
from super_node.ledger.turns.pipeline import is_excused
from super_node.runtime.rules import Rules

FEWEST_TURNS = 10  # in an interval of fewer, nobody is excused because others missed it


def decide_turns(
    ledger: Ledger,
    context: Context,
    interval: OpenInterval,
    all_terms: list[Terms],
    findings: Findings,
    answered_members: Collection[str],
) -> Decided:
    """Decide the turns of pinged members, and of followers with terms. A report decides any other turn.

    all_terms: those in force for the interval's turns. answered_members: they need no findings."""
    turns = interval.turns
    cut_off = findings.cut_off()
    probe_outcomes = findings.outcomes(cut_off)

    outcomes = {}
    for name in compress(findings.names, findings.is_member):
        if name in turns:
            outcomes[name] = HIT if name in answered_members else probe_outcomes[name]
    if "" in interval.windows:  # a maintenance window for the whole fleet
        outcomes |= {name: EXCUSED for name in turns if not name.startswith(arguments.MEMBER_PREFIX)}

    probed_count = 0
    secrets_lost = []
    in_maintenance = set()
    for terms in all_terms:
        name = terms.node
        if (terms.away or interval.windows) and terms.excuse_in(interval):
            outcomes[name] = EXCUSED
            in_maintenance.add(name)
        elif terms.check is not None:
            outcomes[name] = probe_outcomes.get(name, EXCUSED)
            probed_count += 1
            if terms.check.secrets_lost:
                secrets_lost.append(name)
        elif name not in outcomes:
            has_answered_ping = name in answered_members and name.startswith(arguments.MEMBER_PREFIX)
            outcomes[name] = HIT if has_answered_ping or turns[name] is not None else MISSED

    push_states = _push_states(ledger, context, interval, outcomes)
    outcomes |= {name: pushes.OUTCOMES[state] for name, state in push_states.items()}
    locked_out = lockouts.close_turns(ledger, interval, outcomes, push_states)
    for name in locked_out:
        outcomes[name] = EXCUSED
        push_states.pop(name, None)  # the notice has a separate cause for a lockout

    # This only notifies the operator of unmeasured services, and changes no outcome.
    if context.rules >= Rules.OUTAGE_NOTICES:
        by_cause = unmeasured.by_cause(findings, cut_off, probe_outcomes) | {unmeasured.SECRETS: secrets_lost}
        jobs_by_cause, job_count = _unmeasured_jobs(ledger, interval, push_states)
        by_cause |= jobs_by_cause | {unmeasured.NEW_CA: locked_out}
        if context.rules >= Rules.PARTIAL_CHECKS:
            by_cause |= unmeasured.partly_by_cause(findings, probe_outcomes)
        probed_count += job_count + len(locked_out)
        exempt = in_maintenance
        if context.rules >= Rules.LATE_STARTS and _is_only_interrupted(ledger, context, interval):
            exempt = in_maintenance.union(by_cause.pop(unmeasured.OVERLOADED, ()))
        ledger.notices.services_probed(context, interval, by_cause, probed_count, exempt, probe_outcomes)

    excuses = _incomplete_passes(context, findings, probe_outcomes, outcomes)
    excuses |= _failures_in_windows(ledger, context, interval, findings, outcomes, in_maintenance)
    excuses |= first_reports.close_turns(ledger, interval, outcomes, probe_outcomes)
    outcomes |= dict.fromkeys(excuses, EXCUSED)

    # A banned service is still measured, but it neither earns nor loses points.
    banned = {}
    for name in interval.banned:
        banned[name] = outcomes.get(name, HIT if name in answered_members else EXCUSED)
    outcomes |= dict.fromkeys(banned, EXCUSED)
    return Decided(outcomes, findings, cut_off, banned, excuses)


def _incomplete_passes(
    context: Context, findings: Findings, probe_outcomes: Mapping[str, int], outcomes: Mapping[str, int]
) -> dict[str, str]:
    """Return the excuse of each turn that has passed although too few nodes could run all of its checks."""
    if context.rules < Rules.WHOLE_CHECKS:
        return {}
    names = chain.from_iterable(unmeasured.partly_by_cause(findings, probe_outcomes).values())
    return {name: unmeasured.SKIPPED_CHECK for name in names if outcomes.get(name) == HIT}


def _failures_in_windows(
    ledger: Ledger,
    context: Context,
    interval: OpenInterval,
    findings: Findings,
    outcomes: Mapping[str, int],
    exempt: set[str],
) -> dict[str, str]:
    """Return the excuse of each turn whose probes failed, or whose push reported a failure, in a window.

    The nodes still probe in a window that was announced after they had planned the turn."""
    if context.rules < Rules.LATE_WINDOWS:
        return {}

    excuses = {}
    for name, outcome in outcomes.items():
        if outcome == HIT or name in exempt:
            continue
        moments = _failed_at(ledger, interval, findings, name)
        if moments and (window := ledger.terms.away_between(name, min(moments), max(moments) + 1)):
            excuses[name] = window.excuse
    return excuses


def _failed_at(ledger: Ledger, interval: OpenInterval, findings: Findings, name: str) -> list[int]:
    """Return when a turn's probes ran, or when its push reported a failure. A silence has no such moment."""
    if ledger.terms.in_force(name).check is not None and name in findings.places:
        return [interval.opened_at + delay_ms for delay_ms in findings.delays_ms(name)]
    job = ledger.pushes.jobs.get(name)
    if job and job.reported_down and job.pushed_at and job.pushed_at >= interval.opened_at:
        return [job.pushed_at]
    return []


def _is_only_interrupted(ledger: Ledger, context: Context, interval: OpenInterval) -> bool:
    """Whether a start or a new leader explains the missing probes, and no recent turn shows an overload."""
    return interval.term != context.term and unmeasured.OVERLOADED not in ledger.notices.unmeasured


def _unmeasured_jobs(
    ledger: Ledger, interval: OpenInterval, states: dict[str, PushState]
) -> tuple[dict[str, list[str]], int]:
    """Return the jobs that cannot push by cause, and how many jobs the notice counts as probed."""
    without_token = [name for name, state in states.items() if state == pushes.NO_TOKEN]
    blocked = _blocked_jobs(ledger, interval, states)
    count = len(states) if blocked else len(without_token)
    return {unmeasured.TOKENS: without_token, unmeasured.INGRESS: blocked}, count


def _blocked_jobs(ledger: Ledger, interval: OpenInterval, states: dict[str, PushState]) -> list[str]:
    """Return the jobs that could not push during the interval, even if their last push is still valid."""
    if ledger.pushes.blocked_at <= interval.opened_at:
        return [
            name
            for name, state in states.items()
            if state == pushes.BLOCKED and ledger.pushes.is_blocked_at_former_url(name, interval.opened_at)
        ]
    return [name for name, state in states.items() if state != pushes.NO_TOKEN]


def _push_states(
    ledger: Ledger, context: Context, interval: OpenInterval, outcomes: dict[str, int]
) -> dict[str, PushState]:
    """Close the jobs' turns that no check, report or maintenance decides, and return the jobs' states."""
    if context.rules >= Rules.PUSH_OUTAGES:
        ledger.pushes.judge_former_urls(context.at_ms, interval.policy.interval_ms)
        ledger.pushes.judge_ingress(context.at_ms, ledger.terms)
        push_commands.announce_url(ledger, context)
    if not ledger.pushes.jobs:
        return {}

    turn_ms = interval.policy.interval_ms * interval.policy.turn_every
    states = {}
    for name, report in interval.turns.items():
        if report is None and counting.is_pushing(ledger, name) and outcomes.get(name) != EXCUSED:
            states[name] = ledger.pushes.close_turn(name, context.at_ms, turn_ms, ledger.terms, context.rules)
    return states


def decide_interval(
    ledger: Ledger,
    context: Context,
    interval: OpenInterval,
    all_terms: list[Terms],
    leader: int,
    excuse: str | None,
    answered_members: Collection[str],
) -> Verdict:
    """Sum up an interval. excuse: why no miss is penalized. Too many misses at once are excused too."""
    followers = ledger.followers.by_id
    policy = interval.policy
    decided = ledger.intervals.decided.outcomes if ledger.intervals.decided else {}

    pinged = _pinged_members(ledger, interval, answered_members, decided)
    if pinged:
        decided = decided | dict.fromkeys(pinged, HIT)
    counts = _count_turns(ledger, interval, decided)

    penalized = counts.missed if excuse is None else 0
    is_mass_miss = False
    if excuse is None:
        missed = counts.missed - counts.gone
        counted = counts.passed + missed
        is_mass_miss = counted >= FEWEST_TURNS and missed * 100 > policy.excuse_above_percent * counted
        if is_mass_miss:
            excuse = f"{missed} of {counted} missed it"
            penalized = counts.gone
            ledger.events.cluster(f"excused interval {interval.number}: {excuse}")

    rewarded_terms = []
    penalized_terms = []
    for terms in all_terms:
        if terms.weight == 1:
            continue
        outcome = decided[terms.node]
        if outcome == HIT:
            rewarded_terms.append(terms)
        elif outcome == MISSED and not is_excused(interval, followers[terms.node], excuse, mass=is_mass_miss):
            penalized_terms.append(terms)

    ledger.notices.interval_decided(context, interval.number, excuse, mass=is_mass_miss)
    closed = ClosedInterval(
        number=interval.number,
        opened_at=interval.opened_at,
        due_at=interval.due_at,
        closed_at=context.at_ms,
        leader=leader,
        term=context.term,
        expected=len(interval.turns),
        answered=counts.passed,
        missed=penalized,
        excused=len(interval.turns) - counts.passed - penalized,
        earned=_total_points(policy.reward, counts.passed, rewarded_terms),
        penalties=_total_points(policy.penalty, penalized, penalized_terms),
        excuse=excuse if counts.missed > penalized else None,
    )
    return Verdict(closed, is_mass_miss, pinged)


def _pinged_members(
    ledger: Ledger, interval: OpenInterval, answered_members: Collection[str], decided: Mapping[str, int]
) -> list[str]:
    """Return the members whose turn passes only because they answered the leader's ping."""
    followers = ledger.followers.by_id
    pinged = []
    for name in sorted(answered_members):
        has_open_turn = name in interval.turns and interval.turns[name] is None
        if has_open_turn and followers[name].kind == MEMBER and name not in decided:
            pinged.append(name)
    return pinged


def _total_points(points: int, turns: int, weighted: list[Terms]) -> int:
    """Return the points of so many turns. weighted: the terms of those whose weight is not 1."""
    unweighted_turns = turns - len(weighted)
    return unweighted_turns * points + sum(terms.points(points) for terms in weighted)


class _TurnCounts(NamedTuple):
    """An interval's turns, without those in a maintenance. gone: misses, see OpenInterval.is_gone."""

    passed: int
    missed: int
    gone: int


def _count_turns(ledger: Ledger, interval: OpenInterval, decided: Mapping[str, int]) -> _TurnCounts:
    """Begin with the counts of the reports, and correct them for the turns that are decided otherwise."""
    passed = interval.answered
    counted = len(interval.turns)
    gone = ledger.intervals.silent_and_gone
    if not passed and not gone:  # as in a fleet that is only probed
        outcomes = bytes(decided.values())
        passed = outcomes.count(HIT)
        return _TurnCounts(passed, counted - outcomes.count(EXCUSED) - passed, 0)

    followers = ledger.followers.by_id
    for name, outcome in decided.items():
        if outcome == HIT:
            passed += 1
        elif outcome == EXCUSED:
            counted -= 1

        has_reported = interval.turns[name] is not None
        if has_reported:
            passed -= 1
            if outcome == MISSED and interval.is_gone(followers[name]):
                gone += 1
        elif gone and outcome != MISSED and interval.is_gone(followers[name]):
            gone -= 1
    return _TurnCounts(passed, counted - passed, gone)
