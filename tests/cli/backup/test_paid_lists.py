"""The lists of payouts read alike however they were kept; names that spreadsheets change are refused."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from super_node.cli.payouts.spreadsheet import write_xlsx
from super_node.restore.from_lists.paid_lists import PaidList, PaidListError, read_paid_list

KNOWN = ("w-1", "w-2", "0042", "1e5", "Mar-1", "12")
CLAIMS = [("w-1", 43_320), ("w-2", 500), ("late", 7)]  # `late` joined after the backup
CLEAN = "follower,points\nw-1,43320\nw-2,500\nlate,7\n"

Keep = Callable[[str | bytes], str]


@pytest.fixture(name="keep")
def _keep(tmp_path: Path) -> Keep:
    """Writes a file and gives the option's value for it."""

    def keep(content: str | bytes) -> str:
        path = tmp_path / "list"
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return f"2026-11={path}"

    return keep


@pytest.mark.parametrize(
    "content",
    [
        CLEAN,
        "\ufeff" + CLEAN.replace("\n", "\r\n"),
        CLEAN.replace(",", ";"),
        CLEAN.replace(",", "\t"),
        CLEAN.replace("follower,points", "Follower, POINTS "),
        "payout 2026-11,\n\n" + CLEAN.replace("\nw-2", "\n,\n\nw-2") + "\n,\n",
        CLEAN + ",43827\n",
        CLEAN + "Total,43827\n",
        CLEAN.replace("43320", '"43,320"').replace("500", "500.00"),
        "no,points,follower\n1,43320,w-1\n2,500,w-2\n3,7,late\n",
    ],
)
def test_a_saved_list_reads_like_the_printed_one(keep: Keep, content: str | bytes) -> None:
    assert read_paid_list(keep(content), KNOWN) == PaidList("2026-11", CLAIMS)


@pytest.mark.parametrize("content", ["", "\ufeff\r\n"])
def test_an_empty_file_is_called_empty(keep: Keep, content: str) -> None:
    with pytest.raises(PaidListError, match="list: is empty"):
        read_paid_list(keep(content), KNOWN)


@pytest.mark.parametrize(
    ("row", "line"),
    [
        ("42,5", 5),  # was 0042
        ("1E+05,5", 5),  # was 1e5
        ("100000,5", 5),
        ("01-Mar,5", 5),
        (f"w-3,{10**30}", 5),
        ("#NAME?,5", 5),
        ("0012,5", 5),  # 12 as somebody wanted to see it
        ("w-9,1.2345", 5),
        ("w-9,12.000", 5),  # 12 or 12,000
        ("w-9,0", 5),
        ("w-9,", 5),
        (",12", 5),
        ("w 9,5", 5),
        ("mar-1,5", 5),
    ],
)
def test_what_may_mean_something_else_is_refused_by_its_line(keep: Keep, row: str, line: int) -> None:
    with pytest.raises(PaidListError, match=rf"list: line {line}: .*"):
        read_paid_list(keep(f"{CLEAN}{row}\nw-8,1\n"), KNOWN)


def test_a_name_that_is_also_how_a_spreadsheet_writes_another_one_is_refused(keep: Keep) -> None:
    known = (*KNOWN, "42")
    with pytest.raises(PaidListError, match=r"line 2: .* changed 0042 to 42"):
        read_paid_list(keep("follower,points\n42,5\n"), known)
    both = read_paid_list(keep("follower,points\n42,5\n0042,6\n"), known)
    assert both.claims == [("42", 5), ("0042", 6)]


def test_a_newcomer_is_not_taken_for_a_follower_that_differs_in_case(keep: Keep) -> None:
    with pytest.raises(PaidListError, match=r"line 2: .* changed bob to Bob"):
        read_paid_list(keep("follower,points\nBob,5\n"), ("bob",))
    both = read_paid_list(keep("follower,points\nBob,5\nbob,6\n"), ("bob",))
    assert both.claims == [("Bob", 5), ("bob", 6)]


@pytest.mark.parametrize("name", ["7up", "pool-12", "42", "W-1"])
def test_a_name_in_doubt_is_taken_once_somebody_confirms_it(keep: Keep, name: str) -> None:
    with pytest.raises(PaidListError, match=f"write '{name}"):
        read_paid_list(keep(f"follower,points\n{name},5\n"), KNOWN)
    assert read_paid_list(keep(f"follower,points\n'{name},5\n"), KNOWN).claims == [(name, 5)]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_json_is_read_as_windows_saves_it(keep: Keep, encoding: str) -> None:
    text = json.dumps({"payout": "2026-11", "claims": [{"follower": "0042", "points": 5}]})
    assert read_paid_list(keep(text.encode(encoding)), KNOWN).claims == [("0042", 5)]


def test_a_long_file_that_is_no_table_is_refused(keep: Keep) -> None:
    with pytest.raises(PaidListError, match="list: is not a valid CSV file"):
        read_paid_list(keep("x" * 200_000), KNOWN)


def test_a_thousands_separator_is_taken_unless_it_splits_the_cell(keep: Keep) -> None:
    assert read_paid_list(keep('follower,points\nw-1,"5,000"\n'), KNOWN).claims == [("w-1", 5000)]
    with pytest.raises(PaidListError, match="line 2: has more cells"):
        read_paid_list(keep("follower,points\nw-1,5,000\n"), KNOWN)


def test_other_columns_only_cause_a_warning(keep: Keep, caplog: pytest.LogCaptureFixture) -> None:
    found = read_paid_list(keep("follower,points,IBAN,points\nw-1,5,DE,x,paid\n"), KNOWN)
    assert found.claims == [("w-1", 5)] and "IBAN, points, (column E)" in caplog.text


def test_a_name_that_became_a_number_in_an_xlsx_file_is_refused(tmp_path: Path) -> None:
    write_xlsx(tmp_path / "b", "x", ("follower", "points"), [(42, 5)], [("payout", "x")])
    with pytest.raises(PaidListError, match="changed 0042 to 42"):
        read_paid_list(str(tmp_path / "b"), KNOWN)


@pytest.mark.parametrize("content", ['{"x":' + "[" * 100_000, "follower,points\nw-1," + "9" * 5000], ids=len)
def test_an_absurd_list_gets_a_short_error(keep: Keep, content: str) -> None:
    with pytest.raises(PaidListError, match=r"list: .{,200}$"):
        read_paid_list(keep(content), KNOWN)


def test_who_got_as_much_as_all_others_is_no_sum(keep: Keep) -> None:
    found = read_paid_list(keep("follower,points\nw-1,10\nlate,10\n"), KNOWN)
    assert found.claims == [("w-1", 10), ("late", 10)]


def test_nobody_is_listed_twice(keep: Keep) -> None:
    with pytest.raises(PaidListError, match="w-1 is listed twice"):
        read_paid_list(keep(CLEAN + "w-1,5\n"), KNOWN)


def test_json_and_spreadsheets_tell_the_name_and_keep_those_of_followers(tmp_path: Path) -> None:
    claims = [("0042", 5), ("42", 6), ("1e5", 7), ("new", 8)]
    rows = [{"follower": name, "points": points} for name, points in claims]
    (tmp_path / "a").write_text(json.dumps({"payout": "2026-11", "claims": rows, "state": "new"}))
    write_xlsx(tmp_path / "b.xlsx", "payout 2026-11", ("follower", "points"), claims, [("payout", "2026-11")])
    for name in ("a", "b.xlsx"):
        path = str(tmp_path / name)
        assert read_paid_list(path, KNOWN) == PaidList("2026-11", claims)
        with pytest.raises(PaidListError, match="is the list of payout 2026-11, not of 2026-12"):
            read_paid_list(f"2026-12={path}", KNOWN)


def test_a_list_of_what_was_not_paid_is_refused(tmp_path: Path) -> None:
    (tmp_path / "a").write_text(json.dumps({"payout": "x", "claims": [], "state": "dry run"}))
    write_xlsx(tmp_path / "b", "x", ("follower", "points"), [("w-1", 5)], [("undone payout", "x")])
    for name in ("a", "b"):
        with pytest.raises(PaidListError, match="was not made"):
            read_paid_list(str(tmp_path / name), KNOWN)


@pytest.mark.parametrize("content", ["", "{}", "{", "PK", "PK\x03\x04", "a,b\n1,2\n", b"\xff\xfe\x00", "\0"])
def test_another_file_is_refused(keep: Keep, content: str | bytes) -> None:
    with pytest.raises(PaidListError, match="list: "):
        read_paid_list(keep(content), KNOWN)


def test_what_is_missing_is_said(keep: Keep, tmp_path: Path) -> None:
    path = keep(CLEAN).partition("=")[2]
    with pytest.raises(PaidListError, match="does not contain the payout's name: use --paid NAME="):
        read_paid_list(path, KNOWN)
    with pytest.raises(PaidListError, match="cannot be read"):
        read_paid_list(f"x={tmp_path / 'nothing'}", KNOWN)
