"""A managed node renews its own certificate and the admin's. tests/proof/deploy has a whole cluster."""

from __future__ import annotations

import errno
import os
import shutil
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest import mock

import pytest
import time_machine

from super_node import RaftNode
from super_node.node import assembly_of
from super_node.raft.security.authority import DAYS, is_for_host, make_ca, make_certificate
from super_node.raft.security.certificates import client_name, node_name
from super_node.raft.security.pem import read_certificates
from super_node.raft.settings import ConfigError
from super_node.remote.link import client_settings
from super_node.runtime.program import ROOT
from super_node.security.renewal import RENEWAL_DAYS
from super_node.server.reload import CertificateWatch
from super_node.settings import load_settings
from super_node.status.problems import Code
from tests.support.cluster import NAME, Cluster
from tests.support.loop import loop_of
from tests.support.waiting import eventually

DUE = DAYS - RENEWAL_DAYS
RENEWED = {"node-1.pem", "client-admin.pem"}


def day(number: int) -> datetime:
    return datetime.now(UTC) + timedelta(days=number)


class Installation:
    """The files of one node. OpenSSL ignores time_machine, so they can also be issued in the past."""

    def __init__(self, directory: Path) -> None:
        self.config = Cluster(directory, 1, secure=True).config
        self.certs = directory / "certs"

    def issue(self, age_days: int, host: str = "127.0.0.1") -> None:
        shutil.rmtree(self.certs)
        make_ca(self.certs, NAME, day(-1000), days=36_500)
        make_certificate(self.certs, "node-1", node_name(NAME, 1), [host], day(-age_days))
        for user in ("admin", "cashier"):
            make_certificate(self.certs, f"client-{user}", client_name(NAME, user), now=day(-age_days))
        self._issued = {each: each.read_bytes() for each in self.certs.iterdir()}

    def changed(self) -> set[str]:
        return {each.name for each in self.certs.iterdir() if each.read_bytes() != self._issued.get(each)}

    def node(self) -> RaftNode:
        return RaftNode(1, settings=load_settings(self.config))

    def watch(self) -> CertificateWatch:
        return CertificateWatch(assembly_of(self.node()).application)


@pytest.fixture
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Installation:
    installation = Installation(tmp_path)
    monkeypatch.setenv("SUPER_NODE_CLUSTER__MANAGED", "true")
    monkeypatch.setenv("SUPER_NODE_SECURITY__LOGIN__USER", "admin")
    return installation


def test_a_running_node_renews_a_year_ahead_and_changes_nothing_else(files: Installation) -> None:
    files.issue(0)
    (old,) = read_certificates(files.certs / "client-admin.pem")
    watch = files.watch()
    with time_machine.travel(day(DUE - 1)):
        watch.refresh()
    assert files.changed() == set()
    with time_machine.travel(day(DUE + 1)):
        watch.refresh()
    assert files.changed() == RENEWED
    assert watch.certificates.expires_s > day(DUE + DAYS).timestamp()
    (new,) = read_certificates(files.certs / "client-admin.pem")
    assert list(new.extensions) == list(old.extensions)
    assert new.not_valid_before_utc < day(0), "peers with a correct clock accept it"


@pytest.mark.parametrize("age_days", [DAYS + 100, -100], ids=["expired", "not valid yet"])
def test_a_node_renews_before_it_loads(files: Installation, age_days: int) -> None:
    files.issue(age_days)
    assert files.watch().problems() == []
    assert files.changed() == RENEWED


@pytest.mark.slow
def test_a_node_loads_no_cryptography_until_a_renewal_is_due(files: Installation) -> None:
    files.issue(0)
    code = """
import sys
from super_node import RaftNode, load_settings
from super_node.node import assembly_of
from super_node.server.reload import CertificateWatch
CertificateWatch(assembly_of(RaftNode(1, settings=load_settings(sys.argv[1]))).application).refresh()
assert "cryptography" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", code, files.config], cwd=ROOT, check=True)


def test_a_renewal_is_repeated_after_a_failed_import(files: Installation) -> None:
    files.issue(DUE + 1)
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(sys.modules, "super_node.raft.security.authority", None)
        watch = files.watch()
    assert [problem.code for problem in watch.problems()] == [Code.RENEWAL_FAILED]
    watch.refresh()
    assert watch.problems() == []
    assert files.changed() == RENEWED


def test_a_changed_host_is_added(files: Installation) -> None:
    files.issue(0, host="former.test")
    files.watch()
    assert files.changed() == {"node-1.pem"}
    assert all(is_for_host(files.certs / "node-1.pem", each) for each in ("former.test", "127.0.0.1"))


def test_a_cluster_from_init_renews_nothing(files: Installation, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("SUPER_NODE_CLUSTER__MANAGED")
    files.issue(DAYS + 1)
    client_settings(files.config)
    with pytest.raises(OSError, match="certs node 1"):
        files.watch()
    assert files.changed() == set()


def test_a_clock_from_before_the_ca_spoils_no_certificate(files: Installation) -> None:
    files.issue(0)
    with time_machine.travel(day(-5000)), pytest.raises(OSError, match="clock"):
        files.watch()
    assert files.changed() == set()


def test_a_full_disk_is_a_problem_until_there_is_space(files: Installation) -> None:
    files.issue(DUE + 1)
    with mock.patch("os.fsync", side_effect=OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))):
        watch = files.watch()
    (problem,) = watch.problems()
    assert "free space" in problem.fix
    assert files.changed() == set()
    watch.refresh()
    assert (watch.problems(), files.changed()) == ([], RENEWED)


def test_a_missing_ca_key_is_the_only_problem_of_the_expiring_certificates(files: Installation) -> None:
    files.issue(DAYS - 10)
    (files.certs / "ca.key").unlink()
    node = files.node()
    node.start()
    try:
        eventually(
            lambda: any(each.code == Code.RENEWAL_FAILED for each in loop_of(node).application.meter.problems)
        )
        fixes = {
            each.subject: each.fix
            for each in loop_of(node).application.meter.problems
            if "certificate" in each.text
        }
    finally:
        node.stop()
    assert fixes.keys() == {"1", "client-cashier.pem"}
    assert "ca.key from another machine" in fixes["1"]
    with time_machine.travel(day(11)), pytest.raises(OSError, match="from another machine"):
        files.watch()


def test_a_certificate_of_another_ca_is_not_signed(files: Installation) -> None:
    files.issue(DUE + 1)
    foreign = (files.certs / "client-admin.pem").read_bytes()
    files.issue(0)
    (files.certs / "client-admin.pem").write_bytes(foreign)
    (problem,) = files.watch().problems()
    assert "not signed" in problem.detail
    assert (files.certs / "client-admin.pem").read_bytes() == foreign


def test_a_command_renews_the_admins_certificate_only_once_it_has_expired(files: Installation) -> None:
    files.issue(DAYS - 1)
    client_settings(files.config)
    assert files.changed() == set()
    with time_machine.travel(day(2)):
        client_settings(files.config)
    assert files.changed() == {"client-admin.pem"}
    (files.certs / "ca.key").unlink()
    with time_machine.travel(day(2 * DAYS)), pytest.raises(ConfigError, match="from another machine"):
        client_settings(files.config)
