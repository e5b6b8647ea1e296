"""Tables for people."""

from __future__ import annotations

import pytest

from super_node.cli.output import print_table, progress_bar, table_lines


def test_a_table_has_one_aligned_line_for_each_row(capsys: pytest.CaptureFixture[str]) -> None:
    rows = [("f:cat:2", "", 2000), ("東京", "", 0), ("all", "", 49_995_000_000)]
    print_table(("follower", "empty", "points"), rows, ("points",), title="payout [red]", caption="until now")
    assert capsys.readouterr().out.splitlines() == [
        "payout [red]",
        "follower          points",
        "f:cat:2            2,000",
        "東京                   0",
        "all       49,995,000,000",
        "until now",
    ]


@pytest.mark.parametrize(
    ("width", "line"), [(13, "name  100,000"), (12, "name 100,000"), (5, "name 100,000")]
)
def test_a_narrow_terminal_gets_narrower_gaps_and_whole_numbers(
    monkeypatch: pytest.MonkeyPatch, width: int, line: str
) -> None:
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", str(width))
    assert table_lines(("a", "b"), [("name", 100_000)])[1] == line


def test_a_name_is_never_markup(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FORCE_COLOR", "1")  # rich then treats the captured streams as terminals
    monkeypatch.setenv("TERM", "xterm")
    name, shown = "[/eu]:cat:\a", r"[/eu]:cat:\x07"
    with progress_bar() as (stage, _):
        stage(name, 1)
    print_table((name, "points"), [(name, 1), (name, 1)], title=name, caption=name)
    out, errors = capsys.readouterr()
    assert shown in errors and out.count(shown) == 5
