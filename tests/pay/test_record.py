"""A payout's record verifies however it was saved, and fails on any change."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from super_node import main
from super_node.cli.payouts import verify as verify_command
from super_node.ledger.money.payments import BackPay
from super_node.pay.compute import compute
from super_node.pay.record import NotARecordError, PeriodInfo, encode, sha256_of, verify
from super_node.raft.storage.snapshot_format import MAGIC
from tests.pay.figures import MONTH_MS, plan, share, with_accounts

# Owners keep their records. Never regenerate this file: every later release must verify it, with this hash.
RELEASED = Path(__file__).with_name("record-version-1.json")
RELEASED_SHA256 = "f3bdbe81a94a87aaf65c1c1ce33c82384ed2b8fdd2c30644afefc25c3802a5f1"


def a_record(name: str = 'Juni "Süd" [bold]') -> bytes:
    rules = plan(
        "currency: USDm, decimals: 18, pool: 500, rate: 82.19, minimum: 50, steps: {80: 0.8, 99.5: 1}"
    )
    shares = [
        share("a", "ann", weight=5, points=300),
        share("b", "ann", 9, 1, points=85),
        share("b", "bob", 18, 1, maintenance=1, points=175),
        share("c", "bob", 1, 2, unmeasured=27, points=-5),
        share("d", ""),
    ]
    payees = with_accounts("ann", "bob")
    payees["bob"] = replace(payees["bob"], carried_in="1.5", account_changed_at=1_780_300_000_000)
    owed = [BackPay(period="2026-05", follower="a", owner="ann", paid="10", due="30", amount="20")]
    period = PeriodInfo("2026-06", 1_780_264_800_000, 1_782_856_800_000, "Europe/Berlin", MONTH_MS)
    return encode(name, period, rules, compute(rules, MONTH_MS, shares, payees, owed))


def test_a_record_that_is_encoded_in_pieces_has_the_released_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("super_node.pay.record._ROWS_A_PIECE", 2)
    assert a_record() == RELEASED.read_bytes()


def changes(value: Any) -> Iterator[Any]:
    """Yield copies of a JSON value, each with one figure changed, or one field or row added or removed."""
    if isinstance(value, dict):
        yield value | {"note": 1}
        for name in value:
            yield {key: each for key, each in value.items() if key != name}
            yield from (value | {name: changed} for changed in changes(value[name]))
    elif isinstance(value, list):
        if len(value) > 1:
            yield value[::-1]
        for n, row in enumerate(value):
            yield [*value, row]
            yield value[:n] + value[n + 1 :]
            yield from ([*value[:n], changed, *value[n + 1 :]] for changed in changes(row))
    elif isinstance(value, bool):
        yield from (not value, int(value))
    elif isinstance(value, int):
        yield from (value + 1, value - 1, str(value))
    else:
        yield from (value[:-1] + ("2" if value.endswith("1") else "1"), value + "0", value + "\ud800", None)


def test_every_single_change_fails() -> None:
    tree, count = json.loads(a_record()), 0
    for changed in changes(tree):
        data, count = json.dumps(changed).encode(), count + 1
        if changed.get("format") != tree["format"] or changed.get("version") not in (1, 2):
            with pytest.raises(NotARecordError):
                verify(data)
        else:
            verdict = verify(data)
            assert verdict.differences, changed
            assert verdict.sha256 is None
    assert count > 500


def test_a_repeated_field_fails() -> None:
    data = a_record().replace(b'"total":', b'"total": "9", "total":')
    assert verify(data).differences == ["the field 'total' is given twice"]


def test_back_pay_that_does_not_add_up_fails_also_with_a_matching_hash() -> None:
    rules, period = plan("currency: EUR, pool: 50"), PeriodInfo("2026-06", 0, 1, "UTC", MONTH_MS)
    owed = [BackPay(period="2026-05", follower="a", owner="ann", paid="10", due="30", amount="21")]
    (difference,) = verify(encode("x", period, rules, compute(rules, MONTH_MS, [], {}, owed))).differences
    assert difference.startswith("inputs.back_pay[")


def test_a_record_has_no_names_or_accounts() -> None:
    assert not any(text in a_record() for text in (b"Ltd", b"example.org", b"1780300000000"))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_released_record_keeps_its_hash_however_it_is_saved(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], encoding: str
) -> None:
    text = json.dumps(json.loads(RELEASED.read_bytes()), indent=4, sort_keys=True).replace("\n", "\r\n")
    (file := tmp_path / "attachment").write_bytes(text.encode(encoding))
    assert main(["verify", str(file), "--json"]) == 0
    report = json.loads(capsys.readouterr().out)
    assert (report["sound"], report["sha256"]) == (True, RELEASED_SHA256)
    assert report["totals"]["budget"] == "500.000000000000000000"


def test_the_command_prints_the_hash_and_compares_it(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (file := tmp_path / "record.json").write_bytes(data := a_record("[bold]\x1b[2J"))
    assert main(["verify", str(file), "--sha256", sha256_of(data).upper()]) == 0
    out = capsys.readouterr().out
    assert all(text in out for text in (sha256_of(data), "500.00 USDm", r"[bold]\x1b[2J"))
    assert main(["verify", str(file), "--sha256", RELEASED_SHA256]) == 1
    assert "NOT SOUND" in capsys.readouterr().out
    with pytest.raises(SystemExit, match="2"):
        main(["verify", str(file), "--sha256", "abc"])


def test_the_command_names_a_changed_figure(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    tree = json.loads(a_record())
    tree["results"]["payments"][1]["amount"] = "99"
    del tree["results"]["lines"][0]
    (file := tmp_path / "record.json").write_text(json.dumps(tree))
    assert main(["verify", str(file), "--json"]) == 1
    report = json.loads(capsys.readouterr().out)
    assert (report["sound"], report["sha256"]) == (False, None)
    amount, line = report["differences"]
    assert amount.startswith('results.payments[owner "bob"].amount: the file has "99"')
    assert line.startswith('results.lines[follower "a", owner "ann"]')


@pytest.mark.parametrize(
    ("content", "options", "words"),
    [
        (b"owner,amount\nann,5\n", [], "neither a backup nor"),
        (b'{"owners": []}', [], "not the record"),
        (b'{"a":' + b"[" * 3000, [], "not the record"),
        (b'{"format": "super-node payout record", "vers', [], "intact copy"),
        (b'{"format": "super-node payout record", "version": 4}', [], "newer release"),
        (b"{" + b" " * 5000, [], "larger than"),
        (MAGIC + bytes(100), ["--sha256", RELEASED_SHA256], "is a backup"),
        (None, [], "cannot be read"),
    ],
    ids=["csv", "other json", "nested", "cut off", "newer", "huge", "backup", "missing"],
)
def test_another_file_is_refused(
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    content: bytes | None,
    options: list[str],
    words: str,
) -> None:
    monkeypatch.setattr(verify_command, "MOST_BYTES", 5000)
    file = tmp_path / "file.json"
    if content is not None:
        file.write_bytes(content)
    assert main(["verify", str(file), *options]) == 1
    assert words in capsys.readouterr().err
