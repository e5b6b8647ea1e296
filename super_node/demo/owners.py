"""Gives the demo's self-reporting followers an owner, and shows what each owner has earned so far."""

from __future__ import annotations

from super_node.operations.fleet.roster import read_roster
from super_node.operations.plans import choose_plan
from super_node.pay.money import display
from super_node.pay.reading import list_periods
from super_node.pay.settlement import Settlement
from super_node.remote.cluster import ClusterClient
from super_node.settings import Settings

_OWNER = ("carla-rossi", "NAME", "Carla Rossi", "ACCOUNT", "carla@example.org")


def pay_so_far(cluster: ClusterClient, settings: Settings, dashboard: str) -> str:
    """Return a line for each owner, with its page. Raises ClusterError, ConfigError and PlanError."""
    _give_owner(cluster)
    period = list_periods(cluster)[0]
    settlement = Settlement(cluster, period)
    plan = choose_plan(settlement.period_plan, settings.payouts, None).plan
    lines = [
        f"  {each.name:<14} {display(each.earned, plan.currency):>12}  {dashboard}o/{each.owner}"
        for each in settlement.compute(plan).payments
        if each.owner
    ]
    return "\n".join([f"the owners' pay for {period.name}, if the period ended now", "", *lines, ""])


def _give_owner(cluster: ClusterClient) -> None:
    followers = read_roster(cluster).followers.values()
    if unowned := [each.id for each in followers if not each.owner and not each.url]:
        cluster.ask("OWNER", "SET", *_OWNER)
        commands = [("FOLLOWER", "SET", name, "OWNER", _OWNER[0], "GROUP", "reporting") for name in unowned]
        cluster.run(lambda link: link.ask_all(commands))
