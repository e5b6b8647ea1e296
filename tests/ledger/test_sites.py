"""Site names in the ledger, and in its evidence."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from super_node.commands import RefusedError
from super_node.ledger import sites
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.state import Ledger
from super_node.web import history
from tests.ledger.findings_support import check, judge
from tests.ledger.ledger_driver import Driver, members_json


@pytest.mark.parametrize("name", ["", "  ", "x" * 41, "a\r\nBcc: b", "a\x85b", "a\u2028b", "\u202eab"])
def test_a_name_is_one_short_line(name: str) -> None:
    with pytest.raises(RefusedError):
        sites.parse_site(name.encode())


def test_a_restore_repeats_each_audited_change(book: Driver) -> None:
    book.ok("~MEMBERS", members_json("node-2"))
    for name in ("Bern", "Bern", " Zürich 2 "):
        book.ok("NODE SITE", "2", name)
    entries = [each for each in book.ledger.audit_trail.entries if each.action == AuditAction.SITE]
    restored = Ledger()
    for entry in entries:
        sites.recover(restored, entry)
    assert len(entries) == 2 and restored.sites == {2: "Zürich 2"}


def test_evidence_has_the_name_and_the_id_even_of_a_removed_node(book: Driver) -> None:
    check(book, "a", "b")
    judge(book, a="+r+", b="+++")
    book.ok("~MEMBERS", members_json("node-2"))
    book.ok("NODE SITE", "2", "Bern")
    book.ok("~MEMBERS", members_json("node-1"))
    assert book.info("a")["why"] == "Bern: connection refused; node 1 and node 3: 200 in 84 ms"
    assert book.info("b")["why"] == "node 1, Bern and node 3: 200 in 84 ms"
    assert {it["node"]: it.get("site") for it in book.info("a")["seen"]} == {1: None, 2: "Bern", 3: None}


def test_the_turns_from_mongodb_gain_the_names() -> None:
    seen = [{"node": 2, "saw": "connection refused", "ms": None}]
    turn = {"interval": 1, "excuse": None, "why": "node 2: connection refused", "seen": seen}
    page = history.turns("a", 9, 9, Mock(), {2: "Bern"}, Mock(turns=lambda *_: [turn]))
    assert page["turns"][0]["why"] == "Bern: connection refused"
