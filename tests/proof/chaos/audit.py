"""The ledger done over again from what MongoDB has of it: every rule, for every follower and interval.

Nothing of the product's own arithmetic is used here. The documents of one follower, outcomes and claims, in
the order of their log index, must give each balance that stands in them and the sums of its `rewards`.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from operator import itemgetter
from typing import Any

from tests.proof.chaos.books import BAN_COOLDOWN_S, BAN_THRESHOLD, PENALTY, REWARD, Book

Document = dict[str, Any]
DELTAS = {"hit": REWARD, "missed": -PENALTY, "excused": 0}
SHORTEST = 0.9  # of an interval, in the log's time: it may run a tenth slower than real time
TIMES = ("up_s", "down_s", "maintenance_s", "unmeasured_s")
OF_ALL = ("opened_at", "due_at", "closed_at", "leader", "term", "applied_index")


@dataclass
class Record:
    """Everything from MongoDB, read in this order: rewards, intervals, claims."""

    rewards: list[Document]
    intervals: list[Document]
    claims: list[Document]
    adjustments: list[Document] = field(default_factory=list)
    trail: list[Document] = field(default_factory=list)  # the collection `audit`


def audit(
    record: Record, books: Sequence[Book], heard: dict[tuple[str, int], tuple[str, int, int]]
) -> list[str]:
    """What is wrong. heard: what was published, by (follower, interval)."""
    numbers: dict[int, Document] = {}
    wrong: list[str] = []
    for document in record.intervals:
        first = numbers.setdefault(document["interval"], document)
        if any(document[field] != first[field] for field in OF_ALL):
            wrong.append(f"interval {document['interval']} is not the same for all: {document}, {first}")
    wrong += _check_intervals(numbers, _openings(books, wrong))
    wrong += _check_excuses(record.intervals, books)
    nodes = {document["_id"]: document for document in record.rewards}
    unclear = {book.name for book in books if book.asks_again}  # penalties that no document tells of
    for node, reward in nodes.items():
        if node in unclear:
            continue
        wrong += _replay(
            reward,
            [d for d in record.intervals if d["node"] == node],
            [d for d in (*record.claims, *record.adjustments) if d["node"] == node],
            _weight_changes([d for d in record.trail if d["follower"] == node]),
        )
    if strangers := {d["node"] for d in record.intervals} - nodes.keys():
        wrong.append(f"outcomes of followers without a document: {strangers}")
    starts = {node: _counted_from(reward) for node, reward in nodes.items() if "up_s" in reward}
    for book in books:
        outcomes = [d for d in record.intervals if d["node"] == book.name]
        wrong += _check_book(book, outcomes)
        if book.name in starts:
            wrong += _check_time(book, nodes[book.name], outcomes, min(starts.values()))
    stored = {(d["node"], d["interval"]): (d["outcome"], d["delta"], d["amount"]) for d in record.intervals}
    newest = max(numbers, default=0)
    lies = [key for key, told in heard.items() if key[1] <= newest and stored.get(key) != told]
    wrong += [f"published for {key}: {heard[key]}, MongoDB has {stored.get(key)}" for key in lies[:3]]
    return [f"audit: {text}" for text in wrong]


def _openings(books: Sequence[Book], wrong: list[str]) -> dict[int, tuple[int, int]]:
    found: dict[int, tuple[int, int]] = {}
    for number, opener in itertools.chain.from_iterable(book.opened.items() for book in books):
        if found.setdefault(number, opener) != opener:
            wrong.append(f"interval {number} was opened by {opener} and by {found[number]}")
    return found


def _check_intervals(numbers: dict[int, Document], opened: dict[int, tuple[int, int]]) -> list[str]:
    """Rules 1 and 3: one after the other, none closed before its time but by the next leader."""
    wrong = []
    for a, b in itertools.pairwise(sorted(numbers)):
        before, after = numbers[a], numbers[b]
        if not before["applied_index"] < after["applied_index"] or after["opened_at"] < before["closed_at"]:
            wrong.append(f"interval {b} was opened before {a} was closed: {after}, {before}")
        if after["term"] < before["term"]:
            wrong.append(f"interval {b} was closed in term {after['term']}, {a} in {before['term']}")
    for number in opened.keys() & numbers.keys():
        document, term = numbers[number], opened[number][1]
        length = document["due_at"] - document["opened_at"]
        early = document["closed_at"] < document["opened_at"] + SHORTEST * length - timedelta(milliseconds=1)
        if term > document["term"] or (early and term == document["term"]):
            wrong.append(f"interval {number}, opened by {opened[number]}, was closed so: {document}")
    return wrong


def _check_excuses(documents: Iterable[Document], books: Sequence[Book]) -> list[str]:
    """Rule 3: a miss is excused where the leader changed."""
    opened = {number: opener for book in books for number, opener in book.opened.items()}
    return [
        f"{d['node']} was punished in interval {d['interval']}, which {opened[d['interval']]} opened and "
        f"{d['leader']}, {d['term']} closed"
        for d in documents
        if d["outcome"] == "missed" and opened.get(d["interval"], (0, d["term"]))[1] != d["term"]
    ][:3]


def _weight_changes(trail: list[Document]) -> list[Document]:
    """Return the audit entries that set a weight, each with that weight as `new`."""
    added = [d | {"new": d["new"].get("weight", 1)} for d in trail if d["action"] == "add"]
    return added + [d for d in trail if d["action"] == "weight"]


def _weights(changes: list[Document], opened_at: datetime) -> set[int]:
    """Return the weight that was set before an interval opened, and those of the same millisecond."""
    earlier = [1] + [d["new"] for d in sorted(changes, key=itemgetter("serial")) if d["at"] < opened_at]
    return {earlier[-1], *(d["new"] for d in changes if d["at"] == opened_at)}


def _order(step: Document) -> tuple[int, int, int]:
    """Return a step's place. Of several claims in one log entry, each leaves a lower balance."""
    return step["applied_index"], step.get("interval", 0), -step["balance"] if "accepted" in step else 0


def _replay(
    reward: Document, outcomes: list[Document], claims: list[Document], weights: list[Document]
) -> list[str]:
    """Rules 3, 6 and 8. Outcomes and claims after what `rewards` was written for are left out."""
    until = reward["applied_index"]
    balance = earned = penalties = claimed = adjusted = 0
    steps = sorted([*outcomes, *claims], key=_order)
    for d in (d for d in steps if d["applied_index"] <= until):
        if "outcome" in d:
            delta, stands = d["delta"], d["amount"]
            earned += max(delta, 0)
            penalties += max(-delta, 0)
            if all(delta != DELTAS[d["outcome"]] * each for each in _weights(weights, d["opened_at"])):
                return [f"{d['outcome']} is worth {d['delta']}: {d}"]
        elif "reason" in d:
            stands, delta = d["balance"], d["amount"]
            adjusted += delta
        else:
            stands = d["balance"]
            # A period's payout claims that period's points, even if later penalties have used them up.
            if d["accepted"] != (d["amount"] <= balance or bool(d.get("payout"))):
                return [f"a claim with a balance of {balance} was answered so: {d}"]
            fine = PENALTY if stands != balance else 0  # only older releases fine, as books.py verifies
            delta = -d["amount"] if d["accepted"] else -fine
            claimed += d["amount"] if d["accepted"] else 0
            penalties += 0 if d["accepted"] else fine
        balance += delta
        if stands != balance:
            return [f"the balance of {reward['_id']} is {balance}, but {d} says {stands}"]
    told = tuple(reward[name] for name in ("amount", "earned", "penalties", "claimed", "adjusted"))
    if told != (balance, earned, penalties, claimed, adjusted):
        return [f"{reward} should have {(balance, earned, penalties, claimed, adjusted)}"]
    return []


def _check_book(book: Book, outcomes: list[Document]) -> list[str]:
    """Rules 2, 4 and 5, and what the follower itself knows."""
    found = {d["interval"]: d for d in outcomes}
    numbers = sorted(found)
    wrong = [
        f"the data of interval {n} is {d['data']!r}"
        for n, d in found.items()
        if d["data"] != (f"data of {n}" if d["outcome"] == "hit" else None)
    ][:3]
    if ghosts := [n for n, d in found.items() if d["outcome"] == "hit" and n not in book.tried]:
        wrong.append(f"hits that were never reported: {ghosts[:5]}")
    for gone, back in book.absences:
        wrong += [
            f"a turn in interval {n}, absent from {gone} to {back}" for n in numbers if gone < n <= back
        ]
    for current, until in book.banned_until:
        wrong += [
            f"a turn in interval {n}, opened at {ms_of(found[n]['opened_at'])}, after a ban till {until}"
            for n in numbers
            if n > current and ms_of(found[n]["opened_at"]) < until
        ]
    if not book.spam_bans:
        wrong += _check_bans(found)
    gaps = [b for a, b in itertools.pairwise(numbers) if b != a + 1]
    if gaps and not book.bans and not book.leaves:
        wrong.append(f"no turn before intervals {gaps[:5]}, and no ban")
    return [f"{book.name}: {text}" for text in wrong]


def _check_bans(found: dict[int, Document]) -> list[str]:
    """Rule 4: so many misses in a row, and no turn for so long; never more in a row than that."""
    streak, free_at = 0, None
    for n in sorted(found):
        d = found[n]
        if free_at is not None and d["opened_at"] < free_at:
            return [f"a turn in interval {n}, opened at {d['opened_at']}, banned until {free_at}"]
        streak = {"hit": 0, "missed": streak + 1}.get(d["outcome"], streak)
        if streak >= BAN_THRESHOLD:
            streak, free_at = 0, d["closed_at"] + timedelta(seconds=BAN_COOLDOWN_S)
    return []


def _counted_from(reward: Document) -> int:
    """Return when a follower's counted time begins, if none of it is missing or counted twice."""
    return ms_of(reward["counted_until"]) - sum(round(1000 * reward[name]) for name in TIMES)


def _check_time(book: Book, reward: Document, outcomes: list[Document], began: int) -> list[str]:
    """The four times add up to the enrolled time, and the cluster's faults are no downtime.

    began: when the ledger began to count. joined_at is a follower's latest admission, so the time of one that
    was admitted again begins earlier."""
    wrong, has_stayed = [], not book.bans and not book.leaves
    start, enrolled = _counted_from(reward), max(ms_of(reward["joined_at"]), began)
    if start > enrolled or (start < enrolled and has_stayed):
        wrong.append(f"its time adds up from {start}, but it was enrolled at {enrolled}")
    judged = [d for d in outcomes if d["applied_index"] <= reward["applied_index"]]
    if any(d["closed_at"] > reward["counted_until"] for d in judged):
        wrong.append("a turn is judged, but its time is not counted")
    is_blameless = (
        has_stayed and reward["state"] == "active" and all(d["outcome"] != "missed" for d in judged)
    )
    if is_blameless and reward["down_s"]:
        wrong.append("it has downtime without a miss, a ban or a LEAVE")
    return [f"{book.name}: {text}: {reward}" for text in wrong]


def ms_of(at: datetime) -> int:
    """Return a date of MongoDB in milliseconds since the epoch."""
    return round(at.timestamp() * 1000)
