"""Prints the changes in the review of a payout."""

from __future__ import annotations

from collections.abc import Iterable

from super_node.cli.payouts.common import warn
from super_node.operations.payouts.changes import Review
from super_node.operations.payouts.changes.change import Change
from super_node.operations.payouts.concern import by_code
from super_node.pay.currency_units import display
from super_node.runtime.formatting import counted, printable

_MAX_PRINTED = 50


def print_changes(review: Review) -> None:
    """Print the largest changes."""
    if review.changes:
        print(f"\n{review.title}, with their effects:")
        shown = review.changes[:_MAX_PRINTED]
        width = max(len(display(change.amount)) for change in shown)
        for change in shown:
            print(printable(f"  {display(change.amount):>{width}}  {change.text}"))
    if smaller := review.changes[_MAX_PRINTED:]:
        print(f"  and {counted(len(smaller), 'smaller change')} (see --json)")
    if review.cancelled:
        print(f"{counted(len(review.cancelled), 'change')} cancelled out or made no difference (see --json)")


def summarize_actions(review: Review) -> None:
    """Warn in one line of what people have done, after `print_changes` has printed the effects."""
    actions = by_code(concern for concern in review.concerns if concern.is_action)
    if actions:
        kinds = ", ".join(f"{code.replace('_', ' ')} ({len(group):,})" for code, group in actions.items())
        warn(f"check the changes above: {kinds}")


def changes_as_json(changes: Iterable[Change]) -> list[dict[str, object]]:
    """Return the field `changes` or `cancelled`."""
    return [
        {"service": change.service, "owners": change.owners, "text": change.text, "amount": change.amount}
        for change in changes
    ]
