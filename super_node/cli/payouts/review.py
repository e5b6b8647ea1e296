"""Prints the changes in the review of a payout."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from super_node.cli.payouts.common import warn
from super_node.operations.payouts.changes import Review
from super_node.operations.payouts.changes.change import Change, Row
from super_node.operations.payouts.concern import by_code
from super_node.pay.currency_units import display
from super_node.raft.text.formatting import counted
from super_node.runtime.formatting import printable
from super_node.runtime.wording import abridged, service_label

_MAX_PRINTED = 50
_MAX_PARTS = 10


def print_changes(review: Review) -> None:
    """Print the largest rows."""
    if review.rows:
        print(f"\n{review.title}, with their effects:")
        shown = review.rows[:_MAX_PRINTED]
        width = max(len(display(row.change.amount)) for row in shown)
        for row in shown:
            print(printable(f"  {display(row.change.amount):>{width}}  {row.change.text}"))
            for line in _details(row):
                print(printable(f"  {'':>{width}}    {line}"))
    if smaller := review.rows[_MAX_PRINTED:]:
        print(f"  and {counted(len(smaller), 'smaller change')} (see --json)")
    if review.cancelled:
        print(f"{counted(len(review.cancelled), 'change')} without effect, or undone (see --json)")


def _details(row: Row) -> Iterator[str]:
    """A terminal cannot unfold a row. So name its services, and print what its effect does not include."""
    services = dict.fromkeys(part.service for part in row.parts if part.service and part.is_effect)
    if services:
        yield abridged([*services], service_label)

    others = [part for part in row.parts if not part.is_effect]
    for part in others[:_MAX_PARTS]:
        yield f"{part.subject}: {display(part.amount)}"
    if others[_MAX_PARTS:]:
        yield f"and {len(others) - _MAX_PARTS:,} more (see --json)"


def summarize_actions(review: Review) -> None:
    """Warn in one line of what people have done, after `print_changes` has printed the effects."""
    actions = by_code(review.actions)
    if actions:
        kinds = ", ".join(f"{code.replace('_', ' ')} ({len(group):,})" for code, group in actions.items())
        warn(f"check the changes above: {kinds}")


def outages_as_json(review: Review) -> list[dict[str, object]]:
    """Return the field `outages`."""
    return [
        {
            "services": [part.service for part in row.parts],
            "owners": row.change.owners,
            "text": row.change.text,
            "amount": row.change.amount,
        }
        for row in review.rows
        if row.excuse_path
    ]


def changes_as_json(changes: Iterable[Change]) -> list[dict[str, object]]:
    """Return the field `changes` or `cancelled`."""
    return [
        {"service": change.service, "owners": change.owners, "text": change.text, "amount": change.amount}
        for change in changes
    ]
