"""The leader's test of web.url."""

from __future__ import annotations

import threading
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from unittest.mock import Mock
from urllib.parse import urlsplit

import pytest

from super_node.ledger.measurement.pushes import Ingress, Job, Pushes
from super_node.runtime.rules import NEWEST
from super_node.settings import ClusterSettings, Member, SecuritySettings, Settings, TlsSettings, WebSettings
from super_node.web.ingress_watch import IDLE_PAUSES, IngressWatch, certificate_problems
from tests.support.certificates import Authority
from tests.support.services import page, service
from tests.web.web_support import status


class World:
    def __init__(self) -> None:
        self.site: Any = Mock(status=lambda: status(role="leader", cluster_id="ours", rules=NEWEST))
        self.pushes = Pushes()
        self.watch = IngressWatch(self.site, lambda: self.pushes)

    def codes(self, url: str | None, **sections: Any) -> list[str]:
        self.site.settings = Settings(web=WebSettings(url=url), **sections)
        self.watch.step(threading.Event())
        return [each.code for each in self.watch.problems()]


def test_it_follows_the_setting_and_rests_while_all_is_well() -> None:
    world = World()
    with service(page(b"ours")) as good, service(page(b"a parked domain")) as bad:
        assert world.codes(None) == []
        assert not any(world.codes(good.url()) for _ in range(IDLE_PAUSES + 1))
        assert len(good.requests) == 2
        assert world.codes(bad.url()) == ["site_down"]
        assert world.codes(None) == []
    world.site.reader.ask.assert_not_called()


def test_after_an_upgrade_a_failure_counts_only_once_the_test_has_passed() -> None:
    world = World()
    world.pushes.ingress = Ingress(may_be_unreachable=True)
    world.pushes.put("roof", Job(60, 60))
    world.site.reader.ask.side_effect = lambda _, url: world.pushes.test_passed(url, 1)
    with service(page(b"ours")) as good, service(page(b"log in first")) as bad:
        assert world.codes(bad.url()) == []
        world.site.reader.ask.assert_not_called()
        world.pushes.put("roof", None)
        assert world.codes(good.url()) == []
        assert world.codes(bad.url()) == ["site_down"]


def test_removing_the_url_ends_the_outage_of_pushes() -> None:
    world = World()
    world.pushes.test_failed("the old URL", 5, 5)
    world.codes(None)
    world.site.reader.ask.assert_called_once_with("~INGRESS", "")


@pytest.mark.parametrize(("age_days", "codes"), [(0, []), (820, ["site_certificate"]), (830, ["site_down"])])
def test_the_served_certificate_is_checked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, age_days: int, codes: list[str]
) -> None:
    files = Authority(tmp_path).files("site", "urn:site", datetime.now(UTC) - timedelta(days=age_days))
    monkeypatch.setenv("SSL_CERT_FILE", str(files.ca))
    with service(page(b"ours"), files) as proxy:
        assert World().codes(proxy.url("https")) == codes


def test_the_clusters_ca_is_trusted_only_on_a_nodes_own_port(tmp_path: Path) -> None:
    files = Authority(tmp_path).files("site", "urn:site")
    security = SecuritySettings(tls=TlsSettings(ca=str(files.ca)), client_tls=True)
    with service(page(b"ours"), files) as node:
        url = node.url("https")
        member = Member(1, urlsplit(url).hostname, 1, 2, urlsplit(url).port)
        assert World().codes(url, security=security, cluster=ClusterSettings(nodes=(member,))) == []
        assert World().codes(url, security=security) == ["site_down"]


@pytest.mark.parametrize("hours", [12, 160, 45 * 24, 90 * 24])
def test_a_certificate_is_a_problem_only_once_its_renewal_is_overdue(hours: int) -> None:
    ends_s = hours * 3600
    assert not certificate_problems("", 0, ends_s, ends_s * 0.75)
    assert certificate_problems("", 0, ends_s, ends_s * 0.85)


def test_a_managed_cluster_offers_its_reachable_machines_for_the_dns_record() -> None:
    world = World()
    members = tuple(Member(id=n, host=f"host-{n}", raft_port=1, client_port=2, http_port=3) for n in (1, 2))
    world.site.status = lambda: status(role="leader", members=members, silent=(1,), sites={2: "Chur"})
    with service(page(b"a parked domain")) as bad:
        world.codes(bad.url(), cluster=ClusterSettings(managed=True))
    (problem,) = world.watch.problems()
    assert "Chur (node 2) at host-2" in problem.fix and "host-1" not in problem.fix
