"""Which addresses are dialled. No test here can open a connection or ask a name server."""

from __future__ import annotations

import asyncio
import errno
import socket
from collections.abc import Callable, Sequence

import pytest

from super_node.checks.dial import MOST_ADDRESSES, DialedConnection
from super_node.checks.guard import Address, Guard, address_of
from super_node.checks.result import Result
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import FindingCode
from tests.checks.support import results

EVERYTHING = ("public", "0.0.0.0/0", "::/0", "fc00::/7", "100.64.0.0/10", "64:ff9b::/96", "::ffff:0:0/96")
SPECIAL = (
    "127.0.0.1 127.255.0.9 0.0.0.0 0.1.2.3 :: ::1 169.254.1.1 169.254.169.254 fe80::1 fe80::1%1 224.0.0.1 "
    "255.255.255.255 ff02::1 fd00:ec2::254 fd20:ce::254 100.100.100.200 168.63.129.16 192.0.0.192 "
    "::ffff:127.0.0.1 ::ffff:a9fe:a9fe ::127.0.0.1 ::ffff:0:7f00:1 64:ff9b::7f00:1 64:ff9b::168.63.129.16 "
    "64:ff9b:1::a9fe:a9fe 2002:7f00:1:: 2001:0:102:304::80ff:fffe"
)
PRIVATE = (
    "10.0.0.1 172.31.255.255 192.168.1.1 100.64.0.1 192.0.0.9 192.0.2.1 198.19.0.1 240.0.0.1 fd12::1 fec0::1 "
    "2001:db8::1 3fff::1 100::1 ::ffff:10.0.0.1 64:ff9b::10.0.0.1"
)
PUBLIC = (
    "1.2.3.4 172.32.0.1 100.128.0.1 168.63.129.17 223.255.255.254 2a00::1 ::ffff:1.2.3.4 64:ff9b::1.2.3.4"
)


def allowed(networks: Sequence[str], addresses: str) -> list[str]:
    return [each for each in addresses.split() if Guard(networks).allows(address_of(each))]


def test_public_is_what_the_internet_routes() -> None:
    assert allowed(["Public"], f"{SPECIAL} {PRIVATE} {PUBLIC}") == PUBLIC.split()


def test_wide_networks_do_not_list_special_addresses() -> None:
    assert allowed(EVERYTHING, f"{SPECIAL} {PRIVATE} {PUBLIC}") == f"{PRIVATE} {PUBLIC}".split()


@pytest.mark.parametrize(
    ("network", "addresses"),
    [
        ("127.0.0.1", "127.0.0.1 ::ffff:127.0.0.1"),
        ("127.0.0.0/8", "127.0.0.1 127.255.0.9 ::ffff:127.0.0.1"),
        ("126.0.0.0/7", ""),
        ("::1", "::1"),
        ("169.254.0.0/16", "169.254.1.1"),
        ("169.254.169.254", "169.254.169.254 ::ffff:a9fe:a9fe"),
        ("10.0.0.0/8", "10.0.0.1 ::ffff:10.0.0.1 64:ff9b::10.0.0.1"),
        ("FD12::/64", "fd12::1"),
    ],
)
def test_a_network_lists_its_own_addresses_alone(network: str, addresses: str) -> None:
    assert allowed([network], f"{SPECIAL} {PRIVATE} {PUBLIC}") == addresses.split()


def dialled(url: str, resolve: Callable[[str], list[str]], **errors: int) -> tuple[Result, list[str]]:
    """errors: by v4 and v6. Positive: from the network; negative: from this machine; 0: nothing answers."""
    addresses: list[str] = []

    class Dead(DialedConnection):
        def __init__(self, family: int) -> None:
            super().__init__(socket.AF_UNIX)

        def start(self, address: Address, port: int) -> None:
            addresses.append(str(address))
            self.code = errors.get(f"v{address.version}")
            if self.code and self.code < 0:
                raise OSError(-self.code, "as the test wants it")

        async def established(self) -> None:
            if self.code == 0:
                await asyncio.Event().wait()
            if self.code:
                raise OSError(self.code, "as the test wants it")

    wait_s = 1 if 0 in errors.values() else 20
    return results(Check(url), wait_s=wait_s, resolve=resolve, line=Dead, networks=("public",))[0], addresses


def by_spelling(host: str) -> list[str]:
    """What the system's resolver makes of a number."""
    return [socket.inet_ntoa(socket.inet_aton(host))]


@pytest.mark.parametrize(
    "url",
    [
        *("tcp://127.0.0.1:1", "http://0x7f.1", "https://2130706433", "http://0177.0.0.1", "tcp://0:1"),
        *("http://[::ffff:7f00:1]", "https://[::1]", "http://[127.0.0.1]"),
    ],
)
def test_no_spelling_gets_past_the_guard(url: str) -> None:
    result, addresses = dialled(url, by_spelling)
    assert (result.saw, addresses) == (FindingCode.FORBIDDEN, [])
    assert "checks.networks" in result.note


def test_a_name_is_looked_up_once_and_only_its_allowed_addresses_are_dialled() -> None:
    answers = [["127.0.0.1"], ["10.0.0.1", "::ffff:1.2.3.4", "::1"]]
    result, addresses = dialled("http://a.invalid", lambda _: answers.pop(), v4=errno.ECONNREFUSED)
    assert (result.saw, addresses, len(answers)) == (FindingCode.REFUSED, ["1.2.3.4"], 1)


@pytest.mark.parametrize(
    ("errors", "saw", "tried"),
    [
        ({}, FindingCode.CONNECTED, 1),
        ({"v6": 0}, FindingCode.CONNECTED, 2),
        ({"v6": -errno.ENETUNREACH}, FindingCode.CONNECTED, 2),
        ({"v6": -errno.EADDRNOTAVAIL, "v4": errno.ECONNREFUSED}, FindingCode.REFUSED, MOST_ADDRESSES),
        ({"v6": -errno.ENETUNREACH, "v4": errno.EHOSTUNREACH}, FindingCode.NO_ROUTE, MOST_ADDRESSES),
        ({"v6": -errno.ENETUNREACH, "v4": -errno.EADDRNOTAVAIL}, FindingCode.BUSY, MOST_ADDRESSES),
        ({"v6": -errno.EMFILE, "v4": -errno.EMFILE}, FindingCode.BUSY, MOST_ADDRESSES),
        ({"v6": -errno.ENETUNREACH, "v4": 0}, FindingCode.TIMEOUT, MOST_ADDRESSES),
    ],
)
def test_the_families_are_tried_in_turns(errors: dict[str, int], saw: FindingCode, tried: int) -> None:
    found = ["2a00::1", "2a00::2", "2a00::3", "1.2.3.4", "1.2.3.5", "1.2.3.6"]
    result, addresses = dialled("tcp://a.invalid:1", lambda _: found, **errors)
    assert (result.saw, addresses) == (saw, ["2a00::1", "1.2.3.4", "2a00::2", "1.2.3.5"][:tried])


@pytest.mark.parametrize(
    ("host", "error", "saw"),
    [
        ("[2a00::1]", -errno.ENETUNREACH, FindingCode.UNDIALABLE),
        ("[2a00::1]", -errno.EADDRNOTAVAIL, FindingCode.UNDIALABLE),
        ("[2a00::1]", -errno.EAFNOSUPPORT, FindingCode.UNDIALABLE),
        ("[2a00::1]", errno.ENETUNREACH, FindingCode.NO_ROUTE),
        ("1.2.3.4", -errno.ENETUNREACH, FindingCode.OFFLINE),
        ("1.2.3.4", errno.ENETUNREACH, FindingCode.NO_ROUTE),
    ],
)
def test_a_missing_route_is_the_service_s_fault_only_beyond_this_machine(
    host: str, error: int, saw: FindingCode
) -> None:
    assert dialled(f"http://{host}", by_spelling, v4=error, v6=error)[0].saw is saw


@pytest.mark.parametrize(
    ("error", "saw"),
    [
        (socket.gaierror(socket.EAI_NONAME, ""), FindingCode.NO_ADDRESS),
        (OSError(errno.EMFILE, ""), FindingCode.BUSY),
    ],
)
def test_a_lookup_that_fails(error: OSError, saw: FindingCode) -> None:
    def fails(host: str) -> list[str]:
        raise error

    assert dialled("http://a.invalid", fails)[0].saw is saw
