"""Names the payment files that a change of an owner's account makes outdated."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress

from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger_client import LedgerClient
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.wording import abridged, owner_label, payout_label, worded


def outdated_file_warnings(cluster: Asker, accounts: Mapping[str, str]) -> Iterator[str]:
    """Yield a warning for each payout whose unconfirmed file pays another account than an owner's new one.

    accounts: the new account by owner. Raises ClusterError."""
    if not accounts:
        return

    only_owner = next(iter(accounts)) if len(accounts) == 1 else None
    owners: dict[str, list[str]] = defaultdict(list)  # by payout
    with suppress(NoPermissionError):
        for payment in LedgerClient(cluster).money.all_payments(owner=only_owner, only_open=True):
            is_replaced = accounts.get(payment.owner, payment.account) != payment.account
            if is_replaced and payment.state == PaymentState.EXPORTED:
                owners[payment.payout].append(payment.owner)

    for payout, replaced in owners.items():
        steps = worded(f"`payout {payout}` prints the steps", page="the payout's page has the steps")
        yield (
            f"the payment file of {payout_label(payout)} has the former account of "
            f"{abridged(replaced, owner_label)}. If the bank has not executed it, do not upload it: {steps}"
        )
