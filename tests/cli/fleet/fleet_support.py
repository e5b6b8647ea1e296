"""Runs the `fleet` commands against the real state machine, in this process."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

from super_node.operations.fleet.plan import FleetPlan
from super_node.operations.fleet.planning import make_plan
from super_node.operations.fleet.roster import read_roster
from super_node.operations.fleet.sheet import validate
from super_node.tables.reader import Table
from tests.support.local_cluster import LocalCluster, Result

HOST = "http://127.0.0.1:9"


def guide_sheets() -> list[tuple[str, str]]:
    """Return the format and the text of each sheet in the guide of networks."""
    guide = Path(__file__).parents[3] / "docs/guides/networks.md"
    return re.findall(r"```(yaml|csv)\n(.*?)```", guide.read_text(), re.DOTALL)


def plan_of(cluster: LocalCluster, table: Table, *, prune: bool = False) -> FleetPlan:
    """Return what applying the table would change."""
    return make_plan(validate(table, {}), read_roster(cluster), prune=prune)


class Admin:
    """Applies files to a cluster, as its admin does."""

    def __init__(self, folder: Path, cluster: LocalCluster) -> None:
        self.folder, self.cluster = folder, cluster

    def run(self, text: str, *options: str, suffix: str = ".csv") -> Result:
        path = self.folder / f"fleet{suffix}"
        path.write_text(text.replace("HOST", HOST), encoding="utf-8")
        return self.cluster.command("fleet", "apply", path, *options)

    def apply(self, text: str, *options: str, suffix: str = ".csv") -> dict[tuple[str, str], dict[str, Any]]:
        """Return the changed fields as (old, new), by action and id. A second run must change nothing."""
        first, second = (self.run(text, "--json", *options, suffix=suffix) for _ in range(2))
        assert (first.code, second.code, json.loads(second.out)["changes"]) == (0, 0, []), first
        return {
            (change["action"], change["id"]): {k: (v["old"], v["new"]) for k, v in change["fields"].items()}
            for change in json.loads(first.out)["changes"]
        }

    def errors(self, text: str, *options: str, suffix: str = ".csv") -> dict[tuple[Any, Any], str]:
        """Return the messages by row and column. Nothing may have changed."""
        before = read_roster(self.cluster)
        result = self.run(text, "--json", *options, suffix=suffix)
        assert (result.code, read_roster(self.cluster)) == (2, before), result
        return {(each["row"], each["column"]): each["message"] for each in json.loads(result.out)["errors"]}
