"""Decides whether a payout's payments and files get ids of the cluster's own.

A *plain* id depends only on the payout's name, so two clusters on one bank account can have the same id. An
*own* id also depends on the cluster's seed: see journal.identifier. The transaction that opens a payout has
the seed, so a payout's ids never change.

Every new payout has own ids. Before Rules.ONLY_OWN_IDS, the setting payouts.own_ids decided that. The seed
does not depend on the switch, so a cluster that is restored from an earlier backup still recognizes the ids
that it has used since.
"""

from __future__ import annotations

import hashlib

from super_node.ledger.money.book_replies import IdScheme
from super_node.ledger.points.claims import OfPeriod
from super_node.ledger.settings import OWN_IDS
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

_SEED_DIGITS = 16


def seed_new_cluster(ledger: Ledger) -> None:
    """Derive a random seed from the lineage's secret, unless the cluster may already have paid money."""
    if _is_new(ledger):
        ledger.id_seed = _seed_from(ledger.lineage.secret)


def scheme_of(ledger: Ledger) -> IdScheme:
    """Return the cluster's seed, and since when new payouts use it."""
    # A cluster from an older release has no random seed. All its backups have its first period's millisecond.
    seed = ledger.id_seed or _seed_from(str(ledger.periods.points_from))
    if ledger.own_ids_since is None:
        return _scheme_by_setting(ledger, seed)
    return IdScheme(seed=seed, is_own=True, set_at=ledger.own_ids_since)


def switch(ledger: Ledger, at_ms: int) -> None:
    """Give every later payout own ids. This runs when Rules.ONLY_OWN_IDS is activated."""
    before = scheme_of(ledger)
    if before.is_own:
        ledger.own_ids_since = before.set_at
    else:
        ledger.own_ids_since = 0 if _is_new(ledger) else at_ms


def _is_new(ledger: Ledger) -> bool:
    return not ledger.periods.in_order and not ledger.books.payouts


def _scheme_by_setting(ledger: Ledger, seed: str) -> IdScheme:
    setting = ledger.settings.values.get(OWN_IDS)
    is_own = ledger.settings.get(OWN_IDS)
    if is_own is None:
        is_own = bool(ledger.id_seed)
    return IdScheme(seed=seed, is_own=bool(is_own), set_at=setting.at if setting else 0)


def seed_for(ledger: Ledger, context: Context, of_period: OfPeriod) -> str:
    """Return the seed of a payout that enters the books; "" if the payout gets plain ids."""
    if min(context.rules, of_period.rules) < Rules.OWN_IDS:
        return ""
    scheme = scheme_of(ledger)
    return scheme.seed if scheme.is_own else ""


def _seed_from(source: str) -> str:
    return hashlib.sha256(f"payment ids {source}".encode()).hexdigest()[:_SEED_DIGITS]
