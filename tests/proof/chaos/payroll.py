"""What must be true of fleet changes, pay periods and payouts. Nothing of the product's arithmetic is used.

Each function takes what commands or MongoDB have returned, and returns what is wrong.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from fractions import Fraction
from itertools import pairwise
from typing import Any, NamedTuple

ACCOUNTS = {"ann": "DE89370400440532013000", "bob": "NL91ABNA0417164300", "cy": ""}  # Cy's money is carried
POOL = Decimal("1000.00")
PLAN = {"period": "day", "currency": "EUR", "pool": str(POOL), "min_measured_percent": 0}
PLAN |= {"payer_name": "Payer", "payer_iban": "AT611904300234573201"}
TIMES = ("up_ms", "down_ms", "maintenance_ms", "unmeasured_ms")
FIGURES = ("weight_ms", *TIMES, "points")
STATES = ("running", "closing", "closed", "expired")
Json = dict[str, Any]
Change = tuple[str, Any]  # a field of Terms, and its new value
Figures = dict[tuple[str, str], dict[str, int]]  # of one period, by follower and owner


class Terms(NamedTuple):
    """What the admin decides about a service."""

    owner: str
    weight: int = 1
    retired: bool = False


def change_of(entry: Json) -> Change | None:
    """Return the change that an entry of the audit trail records."""
    if entry["action"] in ("retire", "enroll"):
        return "retired", entry["action"] == "retire"
    return (entry["action"], entry["new"]) if entry["action"] in Terms._fields else None


def check_fleet(terms: Mapping[str, Terms], listed: Sequence[Json]) -> list[str]:
    """FLEET LIST shows every acknowledged change."""
    found = {each["id"]: Terms(each["owner"], each["weight"], each["retired"]) for each in listed}
    return [
        f"{name} has {found.get(name)}, but {wanted} was acknowledged"
        for name, wanted in terms.items()
        if found.get(name) != wanted
    ]


def check_trail(changes: Mapping[str, list[Change]], trail: Sequence[Json]) -> list[str]:
    """For these services, the audit trail has exactly the acknowledged changes. It begins with the oldest."""
    found: defaultdict[tuple[str, str], list[Any]] = defaultdict(list)
    wanted: defaultdict[tuple[str, str], list[Any]] = defaultdict(list)
    for entry in trail:
        if entry["follower"] in changes and (change := change_of(entry)):
            found[entry["follower"], change[0]].append(change[1])
    for name, made in changes.items():
        for field, value in made:
            wanted[name, field].append(value)
    return [
        f"the audit trail has {found[key]} for {key}, but {wanted[key]} were acknowledged"
        for key in sorted({*found, *wanted})
        if found[key] != wanted[key]
    ]


def check_periods(before: Sequence[Json], periods: Sequence[Json]) -> list[str]:
    """Two replies of PERIOD LIST, oldest period first: the periods have no gaps, and only move forward."""
    wrong = [f"{b} does not follow {a}" for a, b in pairwise(periods) if a["until"] != b["from"]]
    if len(periods) < len(before):
        wrong.append(f"periods are lost: {before[len(periods) :]}")
    for old, new in zip(before, periods, strict=False):
        is_same = all(old[field] == new[field] for field in ("period", "from", "until"))
        went_back = STATES.index(new["state"]) < STATES.index(old["state"])
        if not is_same or went_back or old["payout"] not in (None, new["payout"]):
            wrong.append(f"the period {old} has become {new}")
    return wrong


def figures_of(shares: Sequence[Json]) -> Figures:
    """Return the sums of shares, lines or parts by follower and owner."""
    found: Figures = {}
    for each in shares:
        sums = found.setdefault((each["follower"], each["owner"]), dict.fromkeys(FIGURES, 0))
        for field in FIGURES:
            sums[field] += each[field]
    return found


def spans_of(trail: Sequence[Json], name: str) -> Iterator[tuple[int, float, Terms]]:
    """Yield a service's terms with the times from and until which they applied."""
    added, *entries = (each for each in trail if each["follower"] == name)
    since, terms = added["at"], Terms(added["new"]["owner"])
    for entry in entries:
        if change := change_of(entry):
            yield since, entry["at"], terms
            since, terms = entry["at"], terms._replace(**dict([change]))
    yield since, float("inf"), terms


def check_figures(period: Json, figures: Figures, trail: Sequence[Json]) -> list[str]:
    """Each owner has exactly the time for which it had the enrolled service, at a weight of that period."""
    wrong = []
    for name in (each["follower"] for each in trail if each["action"] == "add"):
        wanted: Counter[str] = Counter()
        weights = set()
        for since, until, terms in spans_of(trail, name):
            overlap = int(min(until, period["until"])) - max(since, period["from"])
            if overlap >= 0:
                weights.add(terms.weight)
                wanted[terms.owner] += 0 if terms.retired else overlap
        own = {owner: each for (follower, owner), each in figures.items() if follower == name}
        found = Counter({owner: sum(each[field] for field in TIMES) for owner, each in own.items()})
        if found != wanted:
            wrong.append(f"in {period['period']} the owners had {name} for {wanted} ms, but it has {own}")
        elif any(not min(weights) * found[o] <= own[o]["weight_ms"] <= max(weights) * found[o] for o in own):
            wrong.append(f"in {period['period']} {name} had the weights {weights}, but it has {own}")
    return wrong


def cents(amount: str) -> int:
    return int(100 * Decimal(amount))


def check_payout(
    paid: Json, figures: Figures, previous: Json | None, added: Mapping[str, int] = {}
) -> list[str]:
    """A payout shares the pool by its period's figures, and takes over what the previous payout carried.

    added: the cents of the returns and bonuses between the two, by owner."""
    wrong, owners = [], {each["owner"]: each for each in paid["owners"]}

    def amounts(field: str, rows: Sequence[Json] = paid["owners"]) -> Counter[str]:
        return Counter({each["owner"]: cents(each[field]) for each in rows})

    earned, carried_in = amounts("earned"), amounts("carried", previous["owners"] if previous else [])
    carried_in.update(added)
    if earned.total() + 100 * Decimal(paid["remainder"]) != 100 * POOL:
        wrong.append("the amounts and the remainder are not the pool")
    if amounts("amount") + amounts("carried") != earned + carried_in:
        wrong.append(f"what is paid and carried is not what is earned and carried in, {carried_in}")
    if amounts("amount").total() != 100 * Decimal(paid["total"]):
        wrong.append("the total is not the sum of the amounts")
    if figures_of(paid["services"]) != figures:
        wrong.append(f"its lines are not the period's figures, {figures}")
    scores: defaultdict[str, Fraction] = defaultdict(Fraction)
    for (name, owner), each in figures.items():
        uptime = Fraction(each["up_ms"], each["up_ms"] + each["down_ms"] or 1)
        scores[owner or f"service:{name}"] += each["weight_ms"] * uptime
    for payee in sorted({*scores, *owners}):
        due = int(100 * POOL) * scores[payee] / (sum(scores.values()) or 1)
        if not -1e-6 < due - earned[payee] < 1 + 1e-6:  # a factor has 18 decimals
            wrong.append(f"{payee} has earned {float(due)} cents")
    return [f"payout {paid['payout']}: {text}: {paid['owners']}" for text in wrong]


def check_copies(what: str, wanted: Any, copies: Mapping[str, Any]) -> list[str]:
    """A result is the same in every place, and at every later time."""
    return [f"{what} is {wanted}, but {where} has {it}" for where, it in copies.items() if it != wanted]
