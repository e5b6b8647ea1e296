"""Conditions and other cells as people type them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from super_node.checks.content import compare
from super_node.cli.main import main
from super_node.operations.fleet.export import as_csv, export
from super_node.operations.fleet.roster import read_roster
from super_node.runtime.asking import ClusterError
from super_node.runtime.rules import NEWEST, Rules
from tests.cli.fleet.fleet_support import HOST, Admin
from tests.cli.fleet.test_checks import checks, warnings
from tests.ledger.ledger_driver import Driver
from tests.support.local_cluster import LocalCluster
from tests.support.services import page, service
from tests.web.browsing import network


@pytest.fixture
def admin(tmp_path: Path) -> Admin:
    return Admin(tmp_path, LocalCluster())


def sheet(**cells: str) -> str:
    cells = {"name": "a", "url": HOST, "owner": "Ann", **cells}
    return as_csv([*cells], [[*cells.values()]]).decode()


def is_stable(admin: Admin, text: str) -> bool:
    return admin.apply(text) == admin.apply(export(read_roster(admin.cluster), ".csv").decode()) == {}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("typed", "passes", "fails"),
    [
        ("!= 'error'", "ok", "error"),
        ("!== error", "ok", "error"),
        ("<> error", "ok", "error"),
        ("=== 'ok'", "ok", "error"),
        ("== “ok”", "ok", "error"),
        ("== „all ok“", "all ok", "error"),
        ("!= error and $.a !== 'down'", "ok", "down"),
        ("> 1 && $.a<5", 3, 5),
        ('== "x and $.a == y"', "x and $.a == y", "x"),
        ('== "True"', "True", True),
        ("== True", "True", "False"),
        ("== False", False, True),
        ("== False", False, 0),
        ("!= 'true'", False, True),
        ("!= '0'", 1, 0),
        ("== '0'", "0", "1"),
        ("!= TRUE", False, True),
        ("!= None", False, None),
        ("== \"'ok'\"", "'ok'", "ok"),
        ("== it's fine", "it's fine", "its fine"),
        ("== [1, 2]", [1, 2], 1),
        ("== false", False, True),
        ("== 1.10.0", "1.10.0", "1.9.0"),
        (">= 2026-01-01", "2026-02-01", "2025-12-31"),
    ],
)
def test_a_spelling_with_one_meaning_has_it(admin: Admin, typed: str, passes: Any, fails: Any) -> None:
    text = sheet(json=f"$.a {typed}")
    assert not warnings(admin, text) and is_stable(admin, text)
    stored = checks(admin)[0].comparisons
    assert [all(compare(found, *each[1:]) for each in stored) for found in (passes, fails)] == [True, False]
    for rules, expected in ((NEWEST, stored), (Rules.CHECK_TYPES, (("$.a", *typed.split(" ", 1)),))):
        book = Driver(rules=rules)
        book.take_office()
        reply = book.do("FOLLOWER CHECK a", HOST, "JSON", "$.a", *typed.encode().split(b" ", 1))
        if expected[0][1] in ("!==", "===", "<>"):
            assert reply != "OK"
        else:
            assert book.ledger.terms.of("a").check.comparisons == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    "typed",
    [
        *("!= nil", ">= 1.10.0", ">= 1,000", "== 1,000", "< 0,5", "< 5s"),
        *('> "5"', "== ok or degraded", "!= error and down", "== ok|up", "== ok, up", "== ok;", '== "ok'),
        *("== ok # note", "== $.b", "== ok*", "== a or $.b == c and $.d == e"),
    ],
)
def test_any_other_slip_is_refused(admin: Admin, typed: str) -> None:
    assert typed in admin.errors(sheet(json=f"$.a {typed}"))[2, "json"]


@pytest.mark.parametrize("url", ["HOST/a HOST/b", "HOST/a,HOST/b", "http://127.1:9/"])
def test_a_misread_url_is_refused(admin: Admin, url: str) -> None:
    assert [*admin.errors(sheet(url=url))] == [(2, "url")]


@pytest.mark.parametrize("value", ["'error'", "= error", "error and $.b == 1"])
def test_a_stored_condition_keeps_its_meaning_until_its_check_changes(admin: Admin, value: str) -> None:
    admin.apply("name,owner\na,Ann\n")
    admin.cluster.ask("FOLLOWER", "SET", "a", "CHECK", HOST, "JSON", "$.a", "!=", value)
    assert is_stable(admin, sheet(json=f"$.a != {value}"))
    assert [*admin.errors(sheet(json=f"$.a != {value}", within="900"))] == [(2, "json")]
    assert checks(admin)[0].json == ("$.a", "!=", value)


@pytest.mark.parametrize(
    ("column", "typed", "plain"),
    [
        ("account", "IBAN: NL91 ABNA 0417 1643 00", "NL91ABNA0417164300"),
        ("age", "$.time 2 min", "$.time 2m"),
        ("age", "$['a 1'] 1 h 30 min", "$['a 1'] 90m"),
        ("within", "1500.0", "1500"),
        ("status", "204.0", "204"),
        ("url", "icmp://::1", "icmp://[::1]"),
        ("url", "HOST/he\u200balth", "HOST/health"),
    ],
)
def test_an_ordinary_value_is_understood(admin: Admin, column: str, typed: str, plain: str) -> None:
    admin.apply(sheet(**{column: typed}))
    assert is_stable(admin, sheet(**{column: plain}))


@pytest.mark.parametrize(
    ("column", "typed", "warns"),
    [
        ("url", "HOST/probe?targets=HOST,HOST", False),
        ("email", "ann..x@example.org", True),
        ("account", "ann.@example.org", True),
        ("email", "ann.x@example.org", False),
    ],
)
def test_a_doubtful_value_applies_with_a_warning(admin: Admin, column: str, typed: str, warns: bool) -> None:
    assert (column in warnings(admin, sheet(**{column: typed}))) == warns


@pytest.mark.process
def test_the_form_the_trial_and_the_command_agree(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    def trial(*words: str) -> tuple[str, int]:
        main(["fleet", "test", *words, "--json", "--config", str(net.config)])
        result = json.loads(capsys.readouterr().out)
        return result["result"], len(result["warnings"])

    with (
        service(page(b'{"a": "error"}')) as web,
        network(tmp_path, checks={"networks": ["127.0.0.1/32"]}) as net,
    ):
        assert trial(web.url(), "JSON", "$.a", "!==", "'error'") == ("failed", 0)
        misread = web.url(), "JSON", "$.a", "!=", "nil"
        with pytest.raises(ClusterError, match="write null"):
            net.cluster.ask("FOLLOWER", "CHECK", "a", *misread)
        assert main(["fleet", "test", *misread, "--config", str(net.config)]) == 2
        assert "write null" in capsys.readouterr().err

        net.cluster.ask("FOLLOWER", "CHECK", "a", web.url(), "JSON", "$.a", "!=", "null")
        olga = net.visitor("operator")
        for button in ("Test", "Save"):
            shown = olga.send("/services/a/edit", button, json="$.a != “error”\n$.a != NIL")
            assert "`$.a != NIL`" in shown.text
        assert "checks.networks" in olga.send("/services/a/edit", "Save", url="http://127.0.0.2:9/").text
        assert trial("a") == ("passed", 0)
