"""A node's own resolver and network: checks.reference, and the control lookup."""

from __future__ import annotations

import asyncio
import errno
import socket
import threading
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from super_node.checks.dial import DialedConnection
from super_node.checks.guard import Address
from super_node.checks.process import ChildTester
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import REFERENCE_ANSWERED, FindingCode
from super_node.raft.settings import ConfigError
from super_node.settings import CheckSettings, load_settings
from tests.checks.support import results, seen
from tests.support.ports import free_port
from tests.support.services import page, service

SILENT_PORT, UNROUTED_PORT = 1, 2  # never dialed


class Faulty(DialedConnection):
    silent = False

    def start(self, address: Address, port: int) -> None:
        if port == UNROUTED_PORT:
            raise OSError(errno.ENETUNREACH, "no route")
        self.silent = port == SILENT_PORT
        if not self.silent:
            super().start(address, port)

    async def established(self) -> None:
        await (asyncio.Event().wait() if self.silent else super().established())


def resolver(owners: int, others: int) -> Callable[[str], list[str]]:
    """Fails with these errors for the owner's name and for other names. 0: it does not return in time."""

    def resolve(host: str) -> list[str]:
        if not (code := owners if host == "shop.test" else others):
            threading.Event().wait(1.5)
        raise socket.gaierror(code or socket.EAI_AGAIN, "")

    return resolve


@pytest.mark.slow
@pytest.mark.parametrize(
    ("owners", "others", "saw"),
    [
        (socket.EAI_NONAME, socket.EAI_AGAIN, FindingCode.NO_ADDRESS),
        (socket.EAI_AGAIN, socket.EAI_NONAME, FindingCode.NO_ADDRESS),
        (0, socket.EAI_NONAME, FindingCode.NO_ADDRESS),
        (socket.EAI_AGAIN, socket.EAI_AGAIN, FindingCode.OFFLINE),
        (0, 0, FindingCode.OFFLINE),
        (socket.EAI_MEMORY, 0, FindingCode.BUSY),
    ],
)
def test_a_dead_resolver_differs_from_an_owner_s_broken_dns(
    owners: int, others: int, saw: FindingCode
) -> None:
    wait_s = 20 if owners else 1
    assert seen(Check("http://shop.test"), resolve=resolver(owners, others), wait_s=wait_s) == (saw, 0)


def test_a_slow_lookup_does_not_shorten_the_service_s_time() -> None:
    def slowly(_host: str) -> list[str]:
        time.sleep(0.2)
        return ["127.0.0.1"]

    began, check = time.monotonic(), Check(f"tcp://a.test:{SILENT_PORT}")
    assert seen(check, resolve=slowly, line=Faulty, wait_s=1, extra_s=9) == (FindingCode.TIMEOUT, 0)
    assert time.monotonic() - began >= 1.2


def test_any_answer_of_a_reference_confirms_a_failure_and_is_shared() -> None:
    closed = f"tcp://127.0.0.2:{free_port()}"
    checks = [Check(closed), Check(closed), Check(f"tcp://127.0.0.2:{UNROUTED_PORT}")]
    with service(page(status=500)) as it:  # checks.networks does not allow its address
        found = results(*checks, line=Faulty, networks=("127.0.0.2",), reference=(closed, it.url()))
    confirmed = (FindingCode.REFUSED, REFERENCE_ANSWERED)
    assert [(each.saw, each.number) for each in found] == [confirmed, confirmed, (FindingCode.UNDIALABLE, 0)]
    assert len(it.requests) == 1


@pytest.mark.slow
def test_a_timeout_is_confirmed_by_a_reference_that_was_probed_before_the_deadline() -> None:
    reached, dialed = [], []

    class Timed(Faulty):
        def close(self) -> None:
            (dialed if self.silent else reached).append(time.monotonic())
            super().close()

    with service() as it:
        check = Check(f"tcp://127.0.0.1:{SILENT_PORT}")
        assert seen(check, line=Timed, wait_s=2, reference=(it.url("tcp"),)) == (
            FindingCode.TIMEOUT,
            REFERENCE_ANSWERED,
        )
    assert len(reached) == 1 and reached < dialed


def test_a_node_that_reaches_no_reference_abstains_unless_the_service_answers() -> None:
    closed = f"tcp://127.0.0.1:{free_port()}"
    with service(page(status=500)) as it:
        reference = (closed, f"tcp://127.0.0.1:{SILENT_PORT}")
        found = results(Check(closed), Check(it.url()), line=Faulty, wait_s=2, reference=reference)
    assert [each.saw for each in found] == [FindingCode.OFFLINE, FindingCode.WRONG_STATUS]


def test_dead_references_hide_no_outage_once_another_service_responds() -> None:
    closed = f"tcp://127.0.0.1:{free_port()}"
    with service() as it:
        found = results(Check(closed), Check(it.url()), Check(closed), reference=(closed,))
    assert [(each.saw, each.number) for each in found] == [
        (FindingCode.OFFLINE, 0),
        (FindingCode.STATUS, 200),
        (FindingCode.REFUSED, 0),
    ]
    assert "checks.reference" in found[2].note


def test_a_private_service_does_not_show_that_the_uplink_works() -> None:
    public = Check(f"tcp://8.8.8.8:{UNROUTED_PORT}")  # Faulty does not dial it
    with service() as it:
        reference, networks = (f"tcp://127.0.0.1:{free_port()}",), ("public", "127.0.0.1")
        found = results(public, Check(it.url()), public, line=Faulty, reference=reference, networks=networks)
    assert [each.saw for each in found] == [FindingCode.OFFLINE, FindingCode.STATUS, FindingCode.OFFLINE]
    assert "checks.reference is silent" in found[2].note


def test_an_invalid_reference_is_refused_at_the_start() -> None:
    with pytest.raises(ConfigError) as caught:
        ChildTester(CheckSettings(reference=("http://a.test", "tcp://a.test")), lambda: None)
    assert caught.value.key == "checks.reference[1]"


@pytest.mark.parametrize(
    "urls", [["a.test"], ["ftp://a.test"], ["http://me:key@a.test"], ["http://a.test"] * 9]
)
def test_the_configuration_takes_a_few_urls_as_references(tmp_path: Path, urls: list[str]) -> None:
    file = tmp_path / "config.yaml"
    file.write_text("checks: {reference: ['https://a.test/up', 'tcp://[::1]:53']}")
    assert load_settings(file).checks.reference == ("https://a.test/up", "tcp://[::1]:53")
    file.write_text(f"checks: {{reference: {urls}}}")
    with pytest.raises(ConfigError, match=r"checks\.reference"):
        load_settings(file)
