"""The demo's fictional community network. Its accounts are the example IBANs of banks' documentation."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from super_node.database.report import to_csv
from super_node.follower.pool import ReportingFollower
from super_node.ledger_client.section import CommandWords


def _id_of(name: str) -> str:
    return name.lower().replace(" ", "-")


class DemoOwner(NamedTuple):
    """A member of the network, who is paid for its services."""

    name: str
    email: str
    account: str

    @property
    def id(self) -> str:
        """The id that `fleet apply` derives from the name."""
        return _id_of(self.name)


class DemoService(NamedTuple):
    """response_ms: how long it takes to answer a probe; 0 for a relay, which reports by itself."""

    name: str
    owner: DemoOwner
    group: str
    weight: int = 1
    response_ms: int = 0

    @property
    def id(self) -> str:
        """The id that `fleet apply` derives from the name."""
        return _id_of(self.name)


OWNERS = ANN, BOB, CARLA, DAAN, ELIF, LIBRARY = (
    DemoOwner("Ann Meyer", "ann@example.org", "DE02120300000000202051"),
    DemoOwner("Bob Novak", "bob@example.org", "AT611904300234573201"),
    DemoOwner("Carla Rossi", "carla@example.org", "IT60X0542811101000000123456"),
    DemoOwner("Daan Visser", "daan@example.org", "NL91ABNA0417164300"),
    DemoOwner("Elif Kaya", "elif@example.org", "BE68539007547034"),
    DemoOwner("Alder Library", "library@example.org", "FR1420041010050500013M02606"),
)
DISPUTED = DemoService("Town Hall gateway", ANN, "Backbone", 4, 12)
BAD_LINK = DemoService("Water Tower gateway", BOB, "Backbone", 6, 18)  # node 2 cannot reach it
DOWN = DemoService("Boathouse hotspot", DAAN, "Hotspots", 1, 41)
AWAY = DemoService("Photo archive", LIBRARY, "Hosting", 2, 35)
PROBED = (
    DISPUTED,
    BAD_LINK,
    DemoService("Fire Station gateway", CARLA, "Backbone", 3, 15),
    DemoService("Market Square hotspot", ANN, "Hotspots", 2, 24),
    DemoService("Sports Ground hotspot", ELIF, "Hotspots", 1, 38),
    DOWN,
    DemoService("Community chat", ELIF, "Hosting", 3, 28),
    AWAY,
)
_PLACES = (
    *("Mill Lane", "Church Hill", "Orchard Road", "Old Bridge", "Station Road", "Birch Farm"),
    *("School Street", "Ferry Lane", "North Ridge", "Meadow View", "Quarry Road", "Willow Court"),
)


def relays(count: int) -> list[DemoService]:
    """Return the services that report by themselves."""
    names = (f"{_PLACES[n]} relay" if n < len(_PLACES) else f"Relay {n + 1}" for n in range(count))
    return [DemoService(name, OWNERS[n % len(OWNERS)], "Relays") for n, name in enumerate(names)]


def is_unreachable(service: DemoService, node: int, nodes: int) -> bool:
    """Whether this node's link to the service is broken. It takes three nodes to outvote one."""
    return service == BAD_LINK and node == 2 and nodes >= 3


def fleet_file(services: Sequence[DemoService], address: tuple[str, int]) -> bytes:
    """Return the services as CSV for `fleet apply`. address: of the demo's web server."""
    site = f"http://{address[0]}:{address[1]}"
    rows = (
        (each.name, f"{site}/{each.id}" if each.response_ms else "", *each.owner, each.group, each.weight)
        for each in services
    )
    return "".join(to_csv(("name", "url", "owner", "email", "account", "group", "weight"), rows)).encode()


class Flaky(ReportingFollower):
    """Misses the first `missed` of `every` turns."""

    def __init__(self, name: str, version: str, missed: int, every: int) -> None:
        super().__init__(name, version)
        self._missed, self._every = missed, every

    def answers(self, interval: int) -> list[CommandWords]:
        """Return nothing in a turn that it misses."""
        return [] if interval % self._every < self._missed else super().answers(interval)


def followers_of(services: Sequence[DemoService], version: str) -> list[ReportingFollower]:
    """Return a follower for each relay. The second one drops out now and then."""
    return [
        Flaky(each.id, version, missed=2, every=300) if n == 1 else ReportingFollower(each.id, version)
        for n, each in enumerate(services)
    ]
