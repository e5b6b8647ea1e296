"""The benchmarks' driver: arguments, cases that fail or hang, and the page."""

from __future__ import annotations

import time
from collections import Counter
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
import yaml

from bench import __main__ as driver
from bench import comparison
from bench.figures import percentile
from bench.followers import read_earned, unpaid
from bench.loads import OTHER, OURS, REDIS
from bench.page import page, sections
from bench.repeats import repeated
from bench.run import Amounts, Run


def recorded() -> Any:
    return yaml.safe_load(driver.RESULTS.read_text())


def row(text: str, beginning: str) -> str:
    return next(line for line in text.splitlines() if line.startswith(f"| {beginning}"))


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (("--only", "sped"), "there is no case 'sped'; there are cost,"),
        (("--rounds", "0"), "--rounds wants more than 0"),
        (("--kills", "many"), "--kills"),
        (("--against", "nothing-here"), "is no program"),
        (("--dir", "nothing-here"), "is no directory"),
    ],
)
def test_wrong_arguments_are_exit_2(
    capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], words: str
) -> None:
    with pytest.raises(SystemExit) as left:
        driver.main(arguments)
    assert left.value.code == 2
    assert words in capsys.readouterr().err


def test_a_case_that_fails_or_hangs_does_not_lose_the_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fails(run: Run) -> None:
        (run.directory / "node-1.log").write_text("it burns\n")
        raise RuntimeError("nobody leads")

    cases = {
        "speed": (lambda _run: time.sleep(600), 1),
        "etcd": (fails, 500),
        "failover": (lambda _run: {"gaps_ms": [40.0, 300.0, 50.0]}, 500),
    }
    monkeypatch.setattr(driver, "CASES", cases)
    monkeypatch.setattr(driver, "RESULTS", tmp_path / "results.yaml")
    monkeypatch.setattr(driver, "PAGE", tmp_path / "page.md")
    monkeypatch.setattr(driver, "IN_MEMORY", ())
    assert driver.main(["--minutes", "2", "--dir", str(tmp_path)]) == 1
    assert "node-1.log: it burns" in capsys.readouterr().err
    written = driver.PAGE.read_text()
    assert "OutOfTime" in written and "RuntimeError: nobody leads" in written
    assert row(written, "3 |") == "| 3 | 40.0 | 50.0 | 300 | 300 |"
    assert sorted(path.name for path in tmp_path.iterdir()) == ["page.md", "results.yaml"]

    driver.PAGE.unlink()
    assert driver.main(["--only", "failover", "--dir", str(tmp_path)]) == 0
    assert not driver.PAGE.exists(), "a part is only printed"
    assert driver.main(["--render"]) == 0
    assert driver.PAGE.read_text() == written

    cases["failover"] = (lambda _run: {"gaps_ms": [7.0]}, 1)
    assert driver.main(["--only", "failover", "--record", "--dir", str(tmp_path)]) == 0
    written = driver.PAGE.read_text()
    assert "nobody leads" in written and "| 7.0" in row(written, "1 |") and written.count("\nRun: ") == 1


def test_the_page_is_that_of_the_recorded_results() -> None:
    assert driver.PAGE.read_text() == page(recorded()), "`python -m bench --render` writes it"


def test_ratios_are_taken_within_a_round() -> None:
    """The ratio of the medians would be 0.5."""
    rest = {"p50_ms": [1.0], "p99_ms": [2.0], "cpu_us": [3.0]}
    systems = {OURS: {"rate": [60, 100, 280], **rest}, REDIS: {"rate": [100, 200, 400], **rest}}
    text = sections({"amounts": {"rounds": 3}, "cases": {"speed": {"SET": systems}}})
    assert row(text, f" | {REDIS}").endswith("| **0.60** (0.50–0.70) |")


def test_another_build_is_compared_outside_the_page() -> None:
    idle = {OURS: {"idle_ms": [4], "status_ms": [6]}, OTHER: {"idle_ms": [10], "status_ms": [10]}}
    results = {"amounts": {}, "cases": {"idle": idle, "speed": {"failed": OTHER}}}
    assert row(comparison.section(results), "three idle nodes").endswith("| 4.0 | 10.0 | **0.40** |")
    assert row(sections(results), "three idle nodes").endswith("second | 4.0 |")
    assert OTHER not in page(recorded())


def test_the_previous_release_is_that_of_the_run_which_measured_the_loads() -> None:
    results = recorded()
    results["machine"]["against"] = "release A"
    results["repeated"] = {}
    assert "release A" in sections(results)

    results["repeated"]["speed"] = results["machine"] | {"against": "release B"}
    assert "release B" in sections(results) and "release A" not in sections(results)


def test_a_large_state_that_fails_keeps_the_figures_before_the_failure() -> None:
    growth = {"seconds": 9.0, "longest_wait_ms": 700.0, "elections": 2}
    state = {
        "way": "serve",
        "kind": "plain",
        "rows": 5000,
        "note_bytes": 16,
        "growth": growth,
        "steady": {},
        "failed": "stuck",
    }
    text = sections({"amounts": {}, "cases": {"states": {"states": [state]}}})
    assert "| 5,000 rows, plain, serve | 9.0 / 700 / 2 | – | – | – |" in text
    assert "`stuck`" in text


def test_repeated_runs_alternate_and_hide_no_loss(tmp_path: Path) -> None:
    order: list[str] = []
    steps = {"new": [90, 10, 20], "old": [1, 2, 3]}

    def measure(run: Run) -> dict[str, Any]:
        order.append(run.program[0])
        return {"phase": {"step_ms": steps[order[-1]].pop(0)}, "lost": int(len(order) == 1)}

    found = repeated(Run(Amounts(), tmp_path, print, ("new",), ("old",)), measure)
    assert order == ["new", "old", "old", "new", "new", "old"]
    assert found == {"phase": {"step_ms": 20}, "lost": 1, OTHER: {"phase": {"step_ms": 2}, "lost": 0}}


def test_repeated_runs_hide_no_unpaid_service(tmp_path: Path) -> None:
    paid = [100, 99, 100]
    assert repeated(Run(Amounts(), tmp_path, print), lambda _: {"paid": paid.pop()}) == {"paid": 99}


def test_a_lost_turn_is_noticed() -> None:
    acknowledged = {"paid": 2, "short": 2, "absent": 1, "overpaid": 1}
    assert unpaid(acknowledged, {"paid": 20, "short": 10, "overpaid": 50}) == 2


def test_percentile() -> None:
    assert [percentile([3, 1, 2, 4], p) for p in (0, 25, 50, 75, 99, 100)] == [1, 1, 2, 3, 4, 4]


def test_the_audit_repeats_a_read_that_an_election_has_interrupted() -> None:
    link, errors, info = mock.Mock(), Counter[str](), ["earned", "20"]
    link.ask_all.side_effect = [[info, Exception("CLUSTERDOWN no leader")], [info, info]]
    assert read_earned(link, ["a", "b"], errors) == {}
    assert read_earned(link, ["a", "b"], errors) == {"a": 20, "b": 20}
    assert errors == {"CLUSTERDOWN while comparing the sums": 1}


def test_the_audit_names_a_follower_that_is_missing() -> None:
    link = mock.Mock()
    link.ask_all.return_value = [Exception("ERR no such follower")]
    with pytest.raises(RuntimeError, match="FOLLOWER INFO a: ERR no such follower"):
        read_earned(link, ["a"], Counter())
