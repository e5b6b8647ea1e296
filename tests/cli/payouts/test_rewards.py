"""rewards: the lines of MongoDB's days, for people and for programs."""

from __future__ import annotations

import argparse
import json
import re
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import openpyxl
import pytest

import super_node
from super_node.cli.payouts.rewards import since
from super_node.database.report import DAY
from tests.database.conftest import client, name  # noqa: F401 - fixtures
from tests.database.test_report import TODAY, Story
from tests.support.fake_nodes import fake_cluster
from tests.support.ports import absent_mongodb, free_port

pytestmark = pytest.mark.time_machine(TODAY + DAY / 2)


@pytest.fixture
def config(tmp_path: Path, server: Any, client: Any, name: str) -> Path:  # noqa: F811
    """A settings' file that names a MongoDB in which a answered four turns yesterday and b none."""
    story = Story(client, name)
    story.book.join("a", "b")
    story.day(TODAY - DAY, "a")
    story.write()
    file = tmp_path / "config.yaml"
    file.write_text(f"database: {{uri: '{server.uri}', name: {name}}}\ncluster: {cluster()}")
    return file


def cluster(name: str = "test") -> str:  # noqa: F811
    """A cluster of one node, which is away."""
    ports = ", ".join(f"{each}_port: {free_port()}" for each in ("raft", "client", "http"))
    return f"{{name: {name}, nodes: [{{id: 1, host: 127.0.0.1, {ports}}}]}}"


def test_for_people_and_programs(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    def said(*options: str) -> str:
        assert super_node.main(["rewards", "--config", str(config), *options]) == 0
        return capsys.readouterr().out

    table = [line.split() for line in said().splitlines()]
    assert ["a", "4", "4", "0", "0", "0:00:00", "100.00%", "99.93%", "0", "40", "0", "40"] in table
    assert ["all", "11", "8", "3", "0", "0:10:00", "–", "0", "65", "0", "65"] in table
    assert said("--csv").splitlines()[2] == "b,3,0,3,0,600,0.0,0,0,15,0,0,-15"
    assert said("--csv", "--all-columns").splitlines()[2].endswith(",-15,0.0,8.0,0.0,10800.0,99.93,time")
    lines = json.loads(said("--json", "--since", "7d"))["followers"]
    assert [(each["follower"], each["points"]) for each in lines] == [("a", 40), ("b", -15), ("node-1", 40)]
    assert [line[:2] for line in said("--csv", "--no-members").splitlines()] == ["fo", "a,", "b,"]


def test_until_names_the_last_day(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    def points(*options: str) -> dict[str, int]:
        assert super_node.main(["rewards", "--config", str(config), "--json", *options]) == 0
        return {each["follower"]: each["points"] for each in json.loads(capsys.readouterr().out)["followers"]}

    assert points("--until", f"{TODAY - DAY:%Y-%m-%d}")["a"] == 40
    assert points("--since", "1d", "--until", "2999-12-31")["a"] == 40
    assert not any(points("--since", "7d", "--until", "2d").values())
    for wrong in (("--since", "1d", "--until", "2d"), ("--period", "current", "--until", "2d")):
        assert super_node.main(["rewards", "--config", str(config), *wrong]) == 2


def test_a_spreadsheet(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = config.with_name("rewards.xlsx")
    command = ["rewards", "--config", str(config), "--xlsx", str(file), "--no-members"]
    assert super_node.main(command) == 0
    table, notes = openpyxl.load_workbook(file).worksheets
    assert [row[:3] for row in table.values][1:] == [("a", 4, 4), ("b", 3, 0)]
    assert ("closing", 25) in notes.values
    file.write_text("mine")
    assert super_node.main(command) == 1
    assert file.read_text() == "mine" and "rewards.xlsx: " in capsys.readouterr().err


def test_the_ledger_of_another_cluster_is_refused(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    config.write_text(config.read_text().replace("name: test", "name: mine"))
    assert super_node.main(["rewards", "--config", str(config)]) == 1
    said = capsys.readouterr()
    assert said.out == "" and "of the cluster test, not of mine; set database.name" in said.err


def test_a_node_says_which_cluster_it_is(
    config: Path,
    client: Any,  # noqa: F811
    name: str,  # noqa: F811
    capsys: pytest.CaptureFixture[str],
) -> None:
    """config.yaml may lack its name, and another cluster may have the same."""
    client[name]["projection"].update_one({}, {"$set": {"cluster_id": "a"}})
    text = config.read_text().replace("name: test", "name: mine")
    with fake_cluster(nodes=1) as nodes:
        config.write_text(re.sub("client_port: [0-9]+", f"client_port: {nodes.nodes[0].address[1]}", text))
        for cluster_id, code in (("", 0), ("a", 0), ("b", 1)):
            nodes.nodes[0].info = f"node_id:1\r\ncluster_name:test\r\ncluster_id:{cluster_id}"
            assert super_node.main(["rewards", "--config", str(config)]) == code, cluster_id
    assert "another cluster named test" in capsys.readouterr().err


def test_beside_the_demo_it_reads_the_demos_database(
    config: Path,
    client: Any,  # noqa: F811
    name: str,  # noqa: F811
    capsys: pytest.CaptureFixture[str],
) -> None:
    """The demo's nodes answer on the ports of config.yaml."""
    story = Story(client, f"{name}_demo", "super-node-demo")
    story.book.join("shown")
    story.day(TODAY - DAY, "shown")
    story.write()
    with fake_cluster(nodes=1) as nodes:
        port = f"client_port: {nodes.nodes[0].address[1]}"
        config.write_text(re.sub("client_port: [0-9]+", port, config.read_text()))
        nodes.nodes[0].info = "node_id:1\r\ncluster_name:super-node-demo"
        assert super_node.main(["rewards", "--config", str(config), "--csv"]) == 0
    said = capsys.readouterr()
    assert "\nshown,4," in said.out and "the demo" in said.err


def test_without_mongodb_one_line_says_so(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    config = tmp_path / "config.yaml"
    config.write_text(f"database: {{uri: '{absent_mongodb()}'}}\ncluster: {cluster()}")
    assert super_node.main(["rewards", "--config", str(config)]) == 1
    said = capsys.readouterr()
    assert said.out == "" and said.err.splitlines()[-1].startswith("super_node.py: rewards: MongoDB at ")


def test_a_period_begins_at_midnight() -> None:
    assert (since("24h"), since("1d"), since("1w")) == (TODAY - DAY, TODAY - DAY, TODAY - 7 * DAY)
    assert since("30 Days") == TODAY - 30 * DAY
    assert since("2026-11-01") == datetime(2026, 11, 1, tzinfo=UTC)
    for wrong in ("", "0h", "h", "24", "1m", "-1d", "2026-13-01", f"{TODAY + DAY:%Y-%m-%d}"):
        with pytest.raises(argparse.ArgumentTypeError):
            since(wrong)
