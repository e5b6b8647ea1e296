"""Owners do not pay for the new CA of `setup --restore`."""

from __future__ import annotations

import pytest

from super_node.ledger.measurement import unmeasured
from super_node.restore.new_cluster import restore
from super_node.restore.restored import Restored
from super_node.security.users import hash_of
from tests.cli.backup.backup_support import run_backup, start_restored_node
from tests.support.local_network import LocalNetwork

SILENT = ("agent", "job", "dead")


@pytest.fixture(autouse=True)
def fleet(local: LocalNetwork, monkeypatch: pytest.MonkeyPatch) -> None:
    """Beside the probed services, `agent` reports, `job` pushes, and `dead` has stopped reporting."""
    monkeypatch.chdir(local.config.parent)
    cluster = local.cluster
    cluster.add_fleet()
    for service in SILENT:
        cluster.ok("FOLLOWER", "SET", service, "ENROLL", "OWNER", "ann")
    cluster.ok("FOLLOWER", "PUSH", "job", "TOKEN", hash_of("job"), "EVERY", 8 * 3600)
    for down in (["job"], ["job", "dead"]):
        cluster.ok("~PUSH", hash_of("job"))
        cluster.run_interval(down)


def restore_cluster(local: LocalNetwork, *, has_new_ca: bool = True) -> Restored:
    file = local.config.with_name("nightly.backup")
    assert run_backup(local, "backup", str(file)).code == 0
    restored = restore(file, local.settings, lambda *_: None, lambda _: None, has_new_ca=has_new_ca)
    start_restored_node(local)
    return restored


def stay_silent(local: LocalNetwork, turns: int) -> dict[str, str]:
    """Return each silent service's health after so many turns, of which a day has three."""
    for _ in range(turns):
        local.cluster.run_interval(down=SILENT)
    return {name: local.cluster.ask("FOLLOWER", "INFO", name)["health"] for name in SILENT}


def test_a_locked_out_service_is_unmeasured_for_a_week(local: LocalNetwork) -> None:
    assert restore_cluster(local).locked_out == ("agent", "job")

    health = stay_silent(local, 3 * unmeasured.LOCKOUT_DAYS)
    assert health == {"agent": "unknown", "job": "unknown", "dead": "down"}
    for name in ("agent", "job"):
        info = local.cluster.ask("FOLLOWER", "INFO", name)
        assert (info["down_s"], info["penalties"]) == (0, 0)
        assert "has replaced the cluster's CA" in local.visitor(owner="ann").get(f"/f/{name}").text
    alert = local.cluster.machine.ledger.notices.unmeasured["new_ca"]
    assert alert.is_lasting and alert.examples == ["agent", "job"]

    assert set(stay_silent(local, 2).values()) == {"down"}


def test_the_first_report_ends_the_excuse(local: LocalNetwork) -> None:
    restore_cluster(local)
    stay_silent(local, 2)
    local.cluster.ok("~PUSH", hash_of("job"))
    local.cluster.run_interval(down=["job", "dead"])
    assert set(stay_silent(local, 1).values()) == {"down"}


def test_a_report_in_the_backup_does_not_end_the_excuse(local: LocalNetwork) -> None:
    local.cluster.open_interval()
    number = local.cluster.machine.ledger.intervals.last
    local.cluster.ok("FOLLOWER", "REPORT", "agent", number, "")
    restore_cluster(local)
    local.cluster.ok("~CLOSE", number, 1, 0)
    assert stay_silent(local, 2)["agent"] == "unknown"


def test_a_job_that_pushes_to_the_domain_needs_no_ca(local: LocalNetwork) -> None:
    assert local.run("settings", "set", "web.url", "https://fleet.example.org").code == 0
    assert restore_cluster(local).locked_out == ("agent",)


def test_a_restore_with_the_same_ca_excuses_nobody(local: LocalNetwork) -> None:
    assert restore_cluster(local, has_new_ca=False).locked_out == ()
    assert set(stay_silent(local, 2).values()) == {"down"}
