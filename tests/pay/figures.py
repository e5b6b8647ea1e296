"""Plans and shares for the tests of the pay plan."""

from __future__ import annotations

from super_node.ledger.money.payments import Share
from super_node.pay.compute import Payee
from super_node.pay.plan import Plan, plan_of
from super_node.raft.settings.files import parse_yaml
from super_node.settings import settings_from

DAY_MS = 86_400_000
MONTH_MS = 30 * DAY_MS


def plan(keys: str, pool: str | None = None) -> Plan:
    """Return the plan of these keys of `payouts`, written as inside YAML's braces."""
    return plan_of(settings_from(parse_yaml(f"payouts: {{{keys}}}")).payouts, pool)


def share(
    follower: str,
    owner: str,
    up: float = 30,
    down: float = 0,
    *,
    maintenance: float = 0,
    unmeasured: float = 0,
    weight: int = 1,
    points: int = 0,
) -> Share:
    """Return a share with these times in days."""
    times = [round(days * DAY_MS) for days in (up, down, maintenance, unmeasured)]
    return Share(
        follower=follower,
        owner=owner,
        weight_ms=weight * sum(times),
        up_ms=times[0],
        down_ms=times[1],
        maintenance_ms=times[2],
        unmeasured_ms=times[3],
        points=points,
        payable_points=max(points, 0),
    )


def with_accounts(*owners: str) -> dict[str, Payee]:
    """Return payees that have an account."""
    return {owner: Payee(owner, f"{owner.title()} Ltd", f"{owner}@example.org") for owner in owners}
