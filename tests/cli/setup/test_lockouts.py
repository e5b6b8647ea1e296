"""Owners do not pay for the new CA of `setup --restore`."""

from __future__ import annotations

import pytest

from super_node.ledger.measurement import unmeasured
from super_node.restore.new_cluster import restore
from super_node.restore.restored import Restored
from super_node.security.rights import hash_of
from tests.cli.backup.backup_support import run_backup, start_restored_node
from tests.support.local_network import LocalNetwork

SILENT = ("agent", "job", "dead")
DOMAIN = "https://fleet.example.org"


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


def alerts(local: LocalNetwork) -> dict[str, list[str]]:
    """Return the services of each cause that the operator is alerted to."""
    causes = local.cluster.machine.ledger.notices.unmeasured
    return {cause: alert.examples for cause, alert in causes.items() if alert.is_lasting}


def test_a_locked_out_service_is_unmeasured_for_a_week(local: LocalNetwork) -> None:
    assert restore_cluster(local).locked_out == ("agent", "job")

    health = stay_silent(local, 3 * unmeasured.LOCKOUT_DAYS)
    assert health == {"agent": "unknown", "job": "unknown", "dead": "down"}
    for name in ("agent", "job"):
        info = local.cluster.ask("FOLLOWER", "INFO", name)
        assert (info["down_s"], info["penalties"]) == (0, 0)
        assert "has replaced the cluster's CA" in local.visitor(owner="ann").get(f"/f/{name}").text
    assert alerts(local)["new_ca"] == ["agent", "job"]

    assert set(stay_silent(local, 2).values()) == {"down"}


def test_the_first_report_or_regular_pushes_end_the_excuse(local: LocalNetwork) -> None:
    restore_cluster(local)
    for _ in range(2):
        stay_silent(local, 1)
        local.cluster.ok("~PUSH", hash_of("job"))
    local.cluster.run_interval(down=["job", "dead"])
    assert set(stay_silent(local, 1).values()) == {"down"}


@pytest.mark.parametrize(("token", "late_turns"), [("new", 0), ("new", 4), ("job", 0)])
def test_a_trial_push_starts_no_penalties(local: LocalNetwork, token: str, late_turns: int) -> None:
    restore_cluster(local)
    stay_silent(local, 4)
    local.cluster.ok("FOLLOWER", "PUSH", "job", "TOKEN", hash_of(token))
    stay_silent(local, late_turns)
    local.cluster.ok("~PUSH", hash_of(token))

    assert stay_silent(local, 8)["job"] == "unknown"
    assert local.cluster.ask("FOLLOWER", "INFO", "job")["penalties"] == 0
    assert alerts(local) == {"new_ca": ["agent", "job"]}
    assert "has replaced the cluster's CA" in local.visitor(owner="ann").get("/f/job").text


def test_a_pushed_failure_is_not_excused(local: LocalNetwork) -> None:
    restore_cluster(local)
    stay_silent(local, 1)
    local.cluster.ok("~PUSHDOWN", hash_of("job"))
    assert stay_silent(local, 2)["job"] == "down"


def test_a_new_token_on_the_last_day_has_a_day_for_its_installation(local: LocalNetwork) -> None:
    restore_cluster(local)
    stay_silent(local, 3 * unmeasured.LOCKOUT_DAYS)
    local.cluster.ok("FOLLOWER", "PUSH", "job", "TOKEN", hash_of("new"))
    assert stay_silent(local, 2)["job"] == "unknown"
    assert stay_silent(local, 2)["job"] == "down"


def test_a_trial_push_does_not_extend_the_week(local: LocalNetwork) -> None:
    restore_cluster(local)
    stay_silent(local, 3 * unmeasured.LOCKOUT_DAYS - 1)
    local.cluster.ok("~PUSH", hash_of("job"))
    assert stay_silent(local, 2)["job"] == "down"


def test_a_report_in_the_backup_does_not_end_the_excuse(local: LocalNetwork) -> None:
    local.cluster.open_interval()
    number = local.cluster.machine.ledger.intervals.last
    local.cluster.ok("FOLLOWER", "REPORT", "agent", number, "")
    restore_cluster(local)
    local.cluster.ok("~CLOSE", number, 1, 0)
    assert stay_silent(local, 2)["agent"] == "unknown"


@pytest.mark.parametrize("url", [DOMAIN, "https://192.0.2.1:7301"], ids=["proxy", "lost node's port"])
def test_a_job_is_excused_whatever_the_url_is(local: LocalNetwork, url: str) -> None:
    """The job's cron line may be older than web.url, and go to a node's own port."""
    assert local.run("settings", "set", "web.url", url, "--yes").code == 0
    assert restore_cluster(local).locked_out == ("agent", "job")

    assert stay_silent(local, 9)["job"] == "unknown"
    assert local.cluster.ask("FOLLOWER", "INFO", "job")["penalties"] == 0
    assert alerts(local) == {"new_ca": ["agent", "job"]}


def test_a_domain_that_is_unreachable_is_reported_instead_of_the_ca(local: LocalNetwork) -> None:
    assert local.run("settings", "set", "web.url", DOMAIN, "--yes").code == 0
    restore_cluster(local)
    local.cluster.ok("~INGRESS", DOMAIN, 0)

    assert stay_silent(local, 6)["job"] == "unknown"
    assert alerts(local) == {"new_ca": ["agent"], "ingress": ["job"]}

    local.cluster.ok("~INGRESS", DOMAIN)
    assert stay_silent(local, 6)["job"] == "unknown"
    assert alerts(local) == {"new_ca": ["agent", "job"]}


def test_no_alert_names_a_job_before_its_push_is_overdue(local: LocalNetwork) -> None:
    local.cluster.ok("FOLLOWER", "PUSH", "job", "EVERY", 86400, "GRACE", 86400)
    restore_cluster(local)
    for _ in range(10):
        local.cluster.machine.ledger.pushes.interrupt(local.cluster.machine.at_ms)
        stay_silent(local, 1)
    assert alerts(local) == {"new_ca": ["agent"]}


def test_a_restart_does_not_end_the_alert(local: LocalNetwork) -> None:
    local.cluster.ok("FOLLOWER", "PUSH", "job", "EVERY", 86400, "GRACE", 86400)
    restore_cluster(local)
    stay_silent(local, 10)
    assert alerts(local) == {"new_ca": ["agent", "job"]}

    local.cluster.machine.ledger.pushes.interrupt(local.cluster.machine.at_ms)
    for _ in range(4):
        stay_silent(local, 1)
        assert alerts(local) == {"new_ca": ["agent", "job"]}


def test_a_restore_with_the_same_ca_excuses_nobody(local: LocalNetwork) -> None:
    assert restore_cluster(local, has_new_ca=False).locked_out == ()
    assert set(stay_silent(local, 2).values()) == {"down"}
