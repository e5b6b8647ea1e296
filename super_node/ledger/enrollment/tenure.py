"""The time in which a follower was one owner's. An owner's login reads only that part of its history."""

from __future__ import annotations

from super_node.ledger.enrollment.tenure_spans import ALWAYS, Tenure
from super_node.ledger.money.corrected_figures import first_owner
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules


def tenure_of(ledger: Ledger, follower_id: str, owner: str) -> Tenure:
    """Return an owner's tenure, with the time that corrections have given to that owner."""
    terms = ledger.terms.of(follower_id)
    tenure = Tenure.of(terms, owner)
    corrected: list[tuple[int, int]] = []
    first = first_owner(terms, ledger.corrections.of(follower_id))
    if first.since and first.owner == owner:
        corrected.append((0, first.since))
    for correction in ledger.corrections.of(follower_id):
        if correction.values and correction.values.owner == owner:
            corrected += correction.in_force
    if tenure is ALWAYS or not corrected:
        return tenure

    spans: list[tuple[int, int]] = []
    for begin, end in sorted([*tenure.spans, *corrected]):
        if spans and begin <= spans[-1][1]:
            spans[-1] = spans[-1][0], max(end, spans[-1][1])
        else:
            spans.append((begin, end))
    return Tenure(tuple(spans), owner)


def restricted_owner(context: Context) -> str:
    """Return the owner whose login asks; "" if the user may read the time of every owner."""
    return context.actor.owner if context.rules >= Rules.OWN_POINTS else ""


def readable(ledger: Ledger, context: Context, follower_id: str) -> Tenure:
    """Return the part of a follower's history that the asking user may read."""
    owner = restricted_owner(context)
    return tenure_of(ledger, follower_id, owner) if owner else ALWAYS
