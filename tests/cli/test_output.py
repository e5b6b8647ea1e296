"""Tables for people."""

from __future__ import annotations

import pytest

from super_node.cli.output import MANY_ROWS, print_table, progress_bar


def test_a_long_table_is_printed_without_rich_which_is_slow(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def said(count: int) -> list[list[str]]:
        rows = [(f"f:cat:{n}", n * 1000) for n in range(count)]
        sums = ("all", sum(points for _, points in rows))
        print_table("payout [red]", ("follower", "points"), rows, sums, "until now")
        return [line.split() for line in capsys.readouterr().out.splitlines()]

    few = said(3)
    monkeypatch.delattr("super_node.cli.output.Table")
    many = said(10 * MANY_ROWS)
    for lines in (few, many):
        assert lines[0] == ["payout", "[red]"] and lines[-1] == ["until", "now"]
        assert ["f:cat:2", "2,000"] in lines
    assert ["all", "3,000"] in few and many[-2] == ["all", "49,995,000,000"]


def test_a_name_is_never_markup(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FORCE_COLOR", "1")  # rich then treats the captured streams as terminals
    monkeypatch.setenv("TERM", "xterm")
    name, shown = "[/eu]:cat:\a", r"[/eu]:cat:\x07"
    with progress_bar() as (stage, _):
        stage(name, 1)
    print_table(name, (name, "points"), [(name, 1)], (name, 1), name)
    out, errors = capsys.readouterr()
    assert shown in errors and out.count(shown) == 5
