"""--sepa, --safe and --paypal: what is checked before a payout, and which files are written."""

from __future__ import annotations

import argparse
import tempfile
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from super_node.cli.payouts import payment_files
from super_node.ledger.money.payments import Payment
from super_node.operations.payouts.payment_files import (
    Export,
    FileRequest,
    PaymentFileError,
    PlanOrigin,
    assemble,
)
from super_node.operations.payouts.payment_files import check as check_formats
from super_node.pay.plan import plan_of
from super_node.settings import PayoutSettings
from tests.pay.payments import ADDRESS, BEGUN_AT_MS, IBAN, SETTINGS, SWISS_IBAN, TOKEN, payment

USDC, EURC = "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48", "0x1aBaEA1f7C830bD89Acc67eC4af516284b1bC33c"
UNSET = PayoutSettings()
ALL = "--sepa s.xml --safe s.csv --paypal p.csv"
MIXED = [
    payment("ann", IBAN),
    payment("bob", ADDRESS),
    payment("cy", "cy@example.org"),
    payment("held", "", "0.00"),
    payment("nothing", IBAN, "0.00"),
    payment("tr", "TR330006100519786457841326"),
]


@pytest.fixture(autouse=True)
def _in_an_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))


def parsed(line: str) -> FileRequest:
    parser = argparse.ArgumentParser()
    payment_files.add_options(parser)
    return payment_files.requested(parser.parse_args(line.split()))


def check(line: str, *, new: bool = False, **changes: Any) -> None:
    settings = replace(SETTINGS, **{"currency": "EUR", **changes})
    payment_files.check_paths(parsed(line), "dec", new=new)
    check_formats(parsed(line), settings, plan_of(settings, "100"), PlanOrigin("2026-12"))


def write(line: str, payments: list[Payment], currency: str = "EUR") -> Export:
    request = parsed(line)
    files = assemble(request, request.order("dec", "2026-12", currency, BEGUN_AT_MS, SETTINGS), payments)
    payment_files.write(request, files)
    return files.export


def on_disk() -> dict[str, bytes]:
    return {each.name: each.read_bytes() for each in Path().iterdir()}


def test_each_owner_is_in_one_private_file_or_is_named() -> None:
    check(ALL, new=True)
    assert not on_disk()
    export = write(ALL, MIXED)
    assert [(each.format, each.path, each.payments, each.total) for each in export.files] == [
        ("sepa", "s.xml", 1, "12.50"),
        ("safe", "s.csv", 1, "12.50"),
        ("paypal", "p.csv", 1, "12.50"),
    ]
    assert [each.owner for each in export.left_out] == ["tr"]
    assert not export.warnings
    assert [each.stat().st_mode & 0o777 for each in Path().iterdir()] == [0o600] * 3
    first = on_disk()
    check(ALL)
    assert (write(ALL, MIXED), on_disk()) == (export, first)


def test_an_owner_who_is_left_out_comes_with_the_option_that_pays_it() -> None:
    lines = list(payment_files.lines(write("--sepa s.xml", MIXED)))
    assert len(lines) == 4
    assert all(word in lines[1] for word in ("bob", "12.50 EUR", "--safe"))
    assert all(word in lines[2] for word in ("cy", "--paypal"))


def test_the_execution_date_is_the_payouts_local_day_unless_it_is_given() -> None:
    write("--sepa a.xml", MIXED)
    write("--sepa b.xml --execute-on 2027-01-04", MIXED)
    assert b"<Dt>2027-01-01</Dt>" in on_disk()["a.xml"]
    assert on_disk()["b.xml"] == on_disk()["a.xml"].replace(b"2027-01-01", b"2027-01-04")


def test_what_a_bank_may_reject_is_pointed_out() -> None:
    payments = [payment("ann", IBAN), payment("heidi", SWISS_IBAN), payment("rocket", IBAN, name="🚀")]
    export = write("--sepa s.xml --safe s.csv", payments)
    assert [each.split()[-1] for each in export.warnings] == ["--safe", "heidi", "rocket"]
    assert list(on_disk()) == ["s.xml"]


def test_a_long_list_is_split_and_summed_exactly() -> None:
    export = write("--safe s.csv", [payment("a", ADDRESS, "1000000000000.000000000000000001")] * 501)
    assert [(each.path, each.total) for each in export.files] == [
        ("s.csv", "500000000000000.000000000000000500"),
        ("s-2.csv", "1000000000000.000000000000000001"),
    ]
    assert sorted(on_disk()) == ["s-2.csv", "s.csv"]


@pytest.mark.parametrize("name", ["p.csv", "p-2.csv", "p-13.csv"])
def test_another_file_or_a_stale_part_stops_the_whole_export(name: str) -> None:
    Path(name).write_bytes(b"November")
    with pytest.raises(PaymentFileError, match=name):
        check(ALL, new=True)
    with pytest.raises(PaymentFileError, match=name):
        write(ALL, MIXED)
    assert on_disk() == {name: b"November"}


@pytest.mark.parametrize(
    ("line", "changes", "named"),
    [
        ("--sepa f", {"payer_name": UNSET.payer_name}, "payouts.payer_name"),
        ("--sepa f", {"payer_iban": UNSET.payer_iban}, "payouts.payer_iban"),
        ("--sepa f", {"payer_iban": "NL92ABNA0417164300"}, "payouts.payer_iban"),
        ("--sepa f", {"payer_iban": "TR330006100519786457841326"}, "payouts.payer_iban"),
        ("--sepa f", {"payer_bic": "12345678"}, "payouts.payer_bic"),
        ("--sepa f", {"currency": "USD"}, "payouts.currency"),
        ("--sepa f", {"decimals": 4}, "payouts.decimals"),
        ("--safe f", {"token": UNSET.token}, "payouts.token"),
        ("--safe f", {"token": TOKEN.replace("fB", "Fb")}, "payouts.token"),
        ("--safe f", {"token": "native"}, "own coin"),
        ("--safe f", {"token": "native", "currency": "chf", "decimals": 18}, "own coin"),
        ("--safe f", {"token": "native", "currency": "RON"}, "own coin"),
        ("--safe f", {"token": "native", "currency": "USDC", "decimals": 6}, "own coin"),
        ("--safe f", {"token": "native:ETH", "currency": "USD"}, "native:xDAI"),
        ("--safe f", {"token": "native:xDAI"}, "payouts.token is xDAI"),
        ("--safe f", {"token": "native:EUR"}, "own coin"),
        ("--safe f", {"token": USDC}, "payouts.token is USDC"),
        ("--safe f", {"token": USDC, "currency": "ETH", "decimals": 18}, "nothing is converted"),
        ("--paypal f", {"currency": "INR"}, "payouts.currency"),
        ("--paypal f", {"currency": "HUF"}, "payouts.decimals"),
        ("--paypal missing/f", {}, "missing/f"),
        ("--paypal .", {}, "directory"),
        ("--safe f.csv --paypal ./f.csv", {}, "different names"),
        ("--safe f-2.csv --paypal f.csv", {}, "different names"),
        ("--execute-on 2027-01-04", {}, "--sepa"),
    ],
)
def test_a_fault_is_found_before_the_payout(line: str, changes: dict[str, Any], named: str) -> None:
    with pytest.raises(PaymentFileError, match=named):
        check(line, **changes)


@pytest.mark.parametrize(
    ("currency", "decimals", "token"),
    [
        ("ETH", 18, "native"),
        ("xDAI", 2, "native"),
        ("MNT", 18, "native"),
        ("EUR", None, EURC),
        ("USD", None, USDC.lower()),
        ("USD", None, "native:xDAI"),
        ("USDC", 18, USDC),
        ("T", 18, TOKEN),
    ],
)
def test_a_token_in_the_plan_s_unit_is_accepted(currency: str, decimals: int | None, token: str) -> None:
    check("--safe f", currency=currency, decimals=decimals, token=token)


def test_no_message_suggests_a_file_in_another_unit() -> None:
    with pytest.raises(PaymentFileError, match="1 EUR") as caught:
        check("--safe f", token=None)
    assert "native" not in str(caught.value)
    export = write("--safe s.csv", MIXED, "T")
    assert [each for each in export.left_out if "--" in each.reason] == []
    assert TOKEN in next(payment_files.lines(export))
