"""Which keys belong to the cluster, what the log knows of them, and what a restore makes of that."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import msgspec
import pytest

from super_node.fleet import cluster_keys
from super_node.fleet.cluster_keys import config_problems, with_cluster_keys
from super_node.fleet.shared_settings import due_update, settings_file
from super_node.operations.settings import NodeSettings
from super_node.restore.lost_config import read_lost_config
from super_node.settings import Settings, settings_from
from super_node.settings.scopes import CLUSTER_KEYS, MACHINE_KEYS
from super_node.settings.shared import SHARED_KEYS
from tests.support.certificates import Authority
from tests.support.local_cluster import LocalCluster

WIDE = {"networks": ["public", "10.0.0.0/8"]}


def leaf_keys(section: msgspec.Struct, prefix: str = "") -> list[str]:
    keys = []
    for name, value in msgspec.structs.asdict(section).items():
        if isinstance(value, msgspec.Struct):
            keys += leaf_keys(value, f"{prefix}{name}.")
        else:
            keys.append(prefix + name)
    return keys


def cluster_with(*trees: dict[str, Any]) -> LocalCluster:
    """Return a cluster whose nodes have reported these files."""
    cluster = LocalCluster()
    cluster.begin_periods()
    files = {}
    for number, tree in enumerate(trees, 1):
        settings = settings_from(tree)
        files[f"node-{number}"] = with_cluster_keys(settings_file(settings, ""), settings)
    update = due_update(cluster.machine.ledger, files, dict.fromkeys(files, ""), cluster.now_ms)
    cluster.ok("~SETTINGS", msgspec.json.encode(update))
    return cluster


def test_every_key_belongs_to_the_cluster_or_to_the_machine() -> None:
    decided = [*SHARED_KEYS, *CLUSTER_KEYS, *MACHINE_KEYS]
    assert sorted(decided) == sorted(leaf_keys(Settings())), "add the key to a list in settings/scopes.py"


def test_nodes_that_disagree_are_a_problem_that_shows_no_secret() -> None:
    own = {"checks": WIDE | {"reference": ["https://example.org/?key=s3cret"]}}
    ledger = cluster_with({}, {}, own).machine.ledger
    (problem,) = config_problems(ledger, Settings())
    assert problem.code == "config_differs"
    assert 'networks (node-1, node-2: ["public"] / node-3: ["public","10.0.0.0/8"])' in problem.detail
    assert "s3cret" not in problem.sentence()


def test_a_sites_own_reference_and_capacity_are_no_problem_and_stay_in_the_backup() -> None:
    own = {"checks": {"reference": ["https://example.org/"], "at_once": 50}}
    ledger = cluster_with({}, own, own).machine.ledger
    assert config_problems(ledger, Settings()) == []

    restored = read_lost_config(ledger).usable()
    assert (restored["checks.reference"], restored["checks.at_once"]) == (("https://example.org/",), 50)


def test_a_machines_own_key_and_the_order_of_a_list_are_no_problem() -> None:
    other = {"checks": {"networks": WIDE["networks"][::-1]}, "logging": {"level": "DEBUG"}}
    assert config_problems(cluster_with({"checks": WIDE}, other).machine.ledger, Settings()) == []


def test_the_keys_of_a_disabled_database_are_no_problem() -> None:
    ledger = cluster_with({}, {"database": {"intervals_ttl_days": 5}}).machine.ledger
    assert config_problems(ledger, Settings())
    assert not config_problems(ledger, settings_from({"database": {"enabled": False}}))


def test_a_majority_does_not_widen_a_nodes_networks() -> None:
    ledger = cluster_with({}, {"checks": WIDE}, {"checks": WIDE}).machine.ledger
    assert NodeSettings(Settings()).current(ledger).checks.networks == ("public",)


def test_a_ca_is_compared_by_its_certificates_and_its_key_stays_out(tmp_path: Path) -> None:
    Authority(tmp_path)
    pem = (tmp_path / "ca.pem").read_text()
    (tmp_path / "both.pem").write_text((tmp_path / "ca.key").read_text() + pem)
    trees = [{"checks": {"ca": str(tmp_path / name)}} for name in ("both.pem", "ca.pem")]
    ledger = cluster_with(*trees).machine.ledger
    assert config_problems(ledger, Settings()) == []
    assert read_lost_config(ledger).certificates() == pem


def test_a_ca_that_is_too_large_for_the_log_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Authority(tmp_path)
    monkeypatch.setattr(cluster_keys, "MAX_CA_BYTES", 100)
    lost = read_lost_config(cluster_with({"checks": {"ca": str(tmp_path / "ca.pem")}}).machine.ledger)
    assert (lost.certificates(), lost.unknown) == ("", ("checks.ca",))


def test_a_restore_takes_the_most_common_value_and_the_longest_retention() -> None:
    odd = {"database": {"intervals_ttl_days": 3650}, "backup": {"dir": "/mnt"}}
    lost = read_lost_config(cluster_with(odd, {"checks": WIDE}, {"checks": WIDE}).machine.ledger)
    values = lost.usable()
    assert values["checks.networks"] == ("public", "10.0.0.0/8")
    assert values["database.intervals_ttl_days"] == 3650
    assert lost.disputed == ("database.intervals_ttl_days", "checks.networks")
    assert (lost.unknown, lost.tuned) == ((), ("backup.dir",))
    assert "database.intervals_ttl_days (was 3650, is 30)" in lost.changes(Settings())


def test_older_rules_have_only_the_reward_policy() -> None:
    lost = read_lost_config(LocalCluster(11, reward=7, outcomes="exceptions").machine.ledger)
    assert (lost.usable()["rewards.reward"], lost.usable()["database.outcomes"]) == (7, "exceptions")
    assert {"checks.ca", "checks.networks", "database.intervals_ttl_days"} <= set(lost.unknown)
