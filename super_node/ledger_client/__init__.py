"""The typed client of the ledger. Programs call its methods instead of spelling commands.

    LedgerClient(cluster).fleet.post("outage-1", "Power cut", "")      sends FLEET POST

A command's first word is the section, and its second word is the method. A method returns the type that the
command's handler builds, and raises what its Asker raises: ClusterError, for a client. For a command that is
also sent in a batch or inside another command, the section's module has a function NAME_command.

A section is imported on first use, so that a short command does not load the whole ledger.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from super_node.runtime.asking import Asker

if TYPE_CHECKING:
    from super_node.ledger_client.fleet import FleetCommands
    from super_node.ledger_client.follower import FollowerCommands
    from super_node.ledger_client.interval import IntervalCommands
    from super_node.ledger_client.login import LoginCommands
    from super_node.ledger_client.money import MoneyCommands
    from super_node.ledger_client.node import NodeCommands
    from super_node.ledger_client.notice import NoticeCommands
    from super_node.ledger_client.owner import OwnerCommands
    from super_node.ledger_client.pages import PageCommands
    from super_node.ledger_client.period import PeriodCommands
    from super_node.ledger_client.plan import PlanCommands
    from super_node.ledger_client.request import RequestCommands
    from super_node.ledger_client.reward import RewardCommands
    from super_node.ledger_client.settings import SettingsCommands


class LedgerClient:
    """Sends the ledger's commands through an Asker. It has no state of its own."""

    def __init__(self, cluster: Asker) -> None:
        self._cluster = cluster

    @property
    def fleet(self) -> FleetCommands:
        from super_node.ledger_client.fleet import FleetCommands

        return FleetCommands(self._cluster)

    @property
    def follower(self) -> FollowerCommands:
        from super_node.ledger_client.follower import FollowerCommands

        return FollowerCommands(self._cluster)

    @property
    def interval(self) -> IntervalCommands:
        from super_node.ledger_client.interval import IntervalCommands

        return IntervalCommands(self._cluster)

    @property
    def login(self) -> LoginCommands:
        from super_node.ledger_client.login import LoginCommands

        return LoginCommands(self._cluster)

    @property
    def money(self) -> MoneyCommands:
        from super_node.ledger_client.money import MoneyCommands

        return MoneyCommands(self._cluster)

    @property
    def node(self) -> NodeCommands:
        from super_node.ledger_client.node import NodeCommands

        return NodeCommands(self._cluster)

    @property
    def notice(self) -> NoticeCommands:
        from super_node.ledger_client.notice import NoticeCommands

        return NoticeCommands(self._cluster)

    @property
    def owner(self) -> OwnerCommands:
        from super_node.ledger_client.owner import OwnerCommands

        return OwnerCommands(self._cluster)

    @property
    def pages(self) -> PageCommands:
        from super_node.ledger_client.pages import PageCommands

        return PageCommands(self._cluster)

    @property
    def period(self) -> PeriodCommands:
        from super_node.ledger_client.period import PeriodCommands

        return PeriodCommands(self._cluster)

    @property
    def plan(self) -> PlanCommands:
        from super_node.ledger_client.plan import PlanCommands

        return PlanCommands(self._cluster)

    @property
    def request(self) -> RequestCommands:
        from super_node.ledger_client.request import RequestCommands

        return RequestCommands(self._cluster)

    @property
    def reward(self) -> RewardCommands:
        from super_node.ledger_client.reward import RewardCommands

        return RewardCommands(self._cluster)

    @property
    def settings(self) -> SettingsCommands:
        from super_node.ledger_client.settings import SettingsCommands

        return SettingsCommands(self._cluster)
