"""An owner leaves in the browser, and the nodes' files then lack their details."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.local_cluster import IBAN
from tests.support.waiting import eventually
from tests.web.browsing import network
from tests.web.test_money_pages import MAKE, click

pytestmark = pytest.mark.process


def files_with(directory: Path, text: str) -> list[Path]:
    found = []
    for each in filter(Path.is_file, directory.rglob("*")):
        if "backups" in each.parts:  # they expire after backup.keep days
            continue
        with suppress(FileNotFoundError):
            if text.encode() in each.read_bytes():
                found.append(each)
    return found


def test_an_owner_is_retired_paid_and_erased_from_every_disk(tmp_path: Path) -> None:
    with network(tmp_path, 3, rewards={"interval_ms": 500}) as net:
        otto, ask = net.visitor("operator"), net.cluster.ask
        ask("OWNER", "SET", "o-1", "NAME", "Ann Meyer", "EMAIL", "private@a.test", "ACCOUNT", IBAN)
        ask("FOLLOWER", "SET", "s-1", "ENROLL", "OWNER", "o-1", "NAME", "private@roof")
        ask("MONEY", "ADJUST", "o-1", "0.50", "EUR", "rest", "id")
        ask("RAFT", "SNAPSHOT")
        ann, stale = net.visitor(owner="o-1"), click(otto, "/people", "Leave: Ann")
        ask("FOLLOWER", "SET", "s-2", "ENROLL", "OWNER", "o-1")
        fresh = otto.send(stale, "Retire 1 service")
        page = otto.send(fresh, "Retire 2 services")
        assert "Erase the details" not in page.text
        otto.send(click(otto, page, "Pay what is owed"), MAKE)
        otto.send(click(otto, page.url, "Send and confirm", "Mark the payout"), "Mark")
        eventually(lambda: "Erase the details" in otto.get(page.url).text, "the last turn")
        assert otto.send(page.url, "Erase").invalid == ["final"]
        assert len(files_with(tmp_path, "private@")) > 3
        assert "Ann Meyer" not in otto.send(page.url, "Erase", final="y").text
        eventually(lambda: not files_with(tmp_path, "private@"), "the end of the older files")
        assert ann.get("/owners/o-1/payments").url.startswith("/login")
        assert "already sent" in otto.send(fresh, "Retire").text
