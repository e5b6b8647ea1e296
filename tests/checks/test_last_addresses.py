"""A node tells its own changes from those of an owner, also after a restart."""

from __future__ import annotations

import asyncio
import errno
from pathlib import Path

import pytest
from msgspec.structs import replace

from super_node.checks import last_addresses
from super_node.checks.dial import DialedConnection
from super_node.checks.probe import Prober
from super_node.checks.result import Result
from super_node.ledger.measurement.findings import PASSED, FindingCode
from tests.checks.support import parsed, results, setup
from tests.support.services import page, service


class NoRoute(DialedConnection):
    def start(self, *_: object) -> None:
        raise OSError(errno.ENETUNREACH, "no route")


def after_start(
    directory: Path,
    check: str,
    address: str = "127.0.0.1",
    allowed: str = "127.0.0.1",
    line: type = DialedConnection,
) -> Result:
    """Probe with a new prober. After a pass, wait for the file."""

    async def probe() -> Result:
        own = replace(setup((allowed, "::1")), directory=str(directory))
        result = await Prober(own, lambda _: [address], line).probe(parsed(check), 20)
        file = directory / last_addresses.NAME
        async with asyncio.timeout(30):
            while result.saw in PASSED and not (file.exists() and address in file.read_text()):
                await asyncio.sleep(0.01)
        return result

    return asyncio.run(probe())


def test_only_a_change_by_the_owner_is_a_move(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with service() as it:
        check = it.url(host="a.test", path="/?key=s3cret REDIRECTS 1")
        assert not after_start(tmp_path, check, "127.0.0.2").has_moved
        assert after_start(tmp_path, check).saw is FindingCode.STATUS
        it.answer = page(b"", 302, b"Location: http://127.0.0.2/\r\n")
        assert after_start(tmp_path, check).has_moved
    assert after_start(tmp_path, check, "127.0.0.2").has_moved
    assert after_start(tmp_path, check, "::1", line=NoRoute).has_moved
    assert not after_start(tmp_path, f"{check} CONNECT 127.0.0.2").has_moved
    assert not after_start(tmp_path, check, "127.0.0.2", allowed="127.0.0.3").has_moved
    assert not after_start(tmp_path, check, line=NoRoute).has_moved
    monkeypatch.setattr(last_addresses, "has_route", lambda _: False)
    assert not after_start(tmp_path, check, "::1", line=NoRoute).has_moved
    assert "s3cret" not in (tmp_path / last_addresses.NAME).read_text()


def test_a_damaged_file_is_reported_and_replaced(tmp_path: Path) -> None:
    (tmp_path / last_addresses.NAME).write_text("{")
    with service() as it:
        assert last_addresses.NAME in after_start(tmp_path, it.url()).note


def test_a_padded_address_is_decimal() -> None:
    for result in results(
        parsed("tcp://127.000.000.010:1"), parsed("tcp://a:1 CONNECT 127.0.0.010"), networks=()
    ):
        assert result.saw is FindingCode.FORBIDDEN and "127.0.0.10" in result.note
