"""Finds the accounts that are a token's own contract. An owner may copy that address instead of the wallet's,
and nobody can spend what is sent there."""

from __future__ import annotations

from collections.abc import Iterable

from super_node.ledger.money.book_replies import BookedPayout
from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.operations.payouts.lookups import recorded_details
from super_node.operations.settings import in_force
from super_node.pay import safe
from super_node.runtime.asking import Asker
from super_node.runtime.wording import owner_label, worded
from super_node.settings import Settings


def contracts_among(
    cluster: Asker, accounts: Iterable[str], books: BookedPayout | None, token: str | None = None
) -> set[str]:
    """Return the accounts that are a widely used token, the cluster's token, a token of this payout, or the
    given token. Raises ClusterError."""
    addresses = {account for account in accounts if safe.ACCOUNT.fullmatch(account)}
    if not addresses:
        return set()

    tokens = {token, in_force(cluster, Settings()).payouts.token}
    if books:
        for export in books.exports:
            if details := recorded_details(export):
                tokens.add(details.token)
        if books.approval.tokens:
            tokens.add(books.approval.tokens[-1].token)

    contracts = {token.lower() for token in tokens if token} | safe.KNOWN_TOKENS.keys()
    return {address for address in addresses if address.lower() in contracts}


def left_out(owner: str, account: str) -> Concern:
    """Return the concern about a payment that no file takes."""
    fix = worded(
        "run `money return PAYMENT --reason TEXT` and `payout NAME --owed`",
        page="mark the payment as returned, and pay what is owed",
    )
    text = (
        f"the account of {owner_label(owner)}, {account}, is a token's own contract. Nobody can spend from "
        "it, so the Safe file leaves the payment out. Enter the address of the "
        f"owner's wallet. If the Safe file has already been made, then {fix}"
    )
    return Concern(ConcernCode.TOKEN_ACCOUNT, text, [owner])
