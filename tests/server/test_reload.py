"""What an operator changes while a node runs: its certificate, its users."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import time_machine

from super_node import RaftNode
from super_node.node import assembly_of
from super_node.operations.diagnosis import expiring_certificates
from super_node.raft.security.authority import CA_DAYS, DAYS, make_certificate
from super_node.raft.security.certificates import client_name, node_name
from super_node.raft.worker.clock import SystemClock
from super_node.settings import load_settings
from tests.support.cluster import NAME, Cluster
from tests.support.loop import loop_of

DAY_MS = 86_400_000


class Clock(SystemClock):
    """Runs ahead as told."""

    ahead_ms = 0

    def monotonic_ms(self) -> float:
        return super().monotonic_ms() + self.ahead_ms


@pytest.fixture
def node(tmp_path: Path) -> Iterator[RaftNode]:
    """Its files are open, no thread runs. Its certificate has 20 days left."""
    cluster = Cluster(tmp_path, 1, secure=True)
    renew(tmp_path, made=datetime.now(UTC) - timedelta(days=DAYS - 20, hours=-3))
    node = RaftNode(1, settings=load_settings(cluster.config, {}), clock=Clock())
    node._open_loop()
    yield node
    node.stop()


def renew(directory: Path, made: datetime | None = None) -> None:
    for file in (directory / "certs").glob("node-1.*"):
        file.unlink()
    make_certificate(directory / "certs", "node-1", node_name(NAME, 1), ["127.0.0.1"], made)


@pytest.mark.parametrize(
    ("days", "expiring"),
    [(DAYS - 31, []), (DAYS - 29, ["client-cashier.pem"]), (DAYS + 31, []), (CA_DAYS - 29, ["ca.pem"])],
)
def test_the_node_and_notify_warn_of_the_ca_and_of_client_certificates(
    node: RaftNode, tmp_path: Path, days: int, expiring: list[str]
) -> None:
    for file in (tmp_path / "certs").glob("client-*.pem"):
        file.write_text("damaged")
    make_certificate(tmp_path / "certs", "client-cashier", client_name(NAME, "cashier"))
    later = datetime.now(UTC) + timedelta(days=days)
    with time_machine.travel(later):
        assembly_of(node).refresh()
    problems = expiring_certificates(node.settings, later.timestamp())
    details = [each.sentence() for each in problems]
    assert [each.subject for each in problems] == expiring
    assert [each.text for each in loop_of(node).application.meter.alerts][
        :-1
    ] == details  # the last is the node's own


def test_a_certificate_that_ends_soon_is_told_of_once_a_day(node: RaftNode, tmp_path: Path) -> None:
    for _ in range(3):
        assembly_of(node).refresh()
    (alert,) = loop_of(node).application.meter.alerts
    assert alert.text.startswith("this node's certificate expires in 20 days: ")
    assert "certs node 1" in alert.text
    loop_of(node).clock.ahead_ms = DAY_MS  # type: ignore[attr-defined]
    assembly_of(node).refresh()
    assert len(loop_of(node).application.meter.alerts) == 2
    renew(tmp_path)
    loop_of(node).clock.ahead_ms = 2 * DAY_MS  # type: ignore[attr-defined]
    assembly_of(node).refresh()
    assert len(loop_of(node).application.meter.alerts) == 2, "the new one is in force"


def test_the_users_file_is_read_again_and_a_wrong_one_changes_nothing(
    node: RaftNode, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    file, digest = tmp_path / "users.acl", loop_of(node).application.users.digest
    right = file.read_text()
    file.write_text(right + "user new on ~new:* +@nothing\n")
    assembly_of(node).reload()
    assert "users.acl:6: " in caplog.text
    assert (loop_of(node).application.users.digest, loop_of(node).application.users.named("new")) == (
        digest,
        None,
    )
    file.write_text(right + "user new on ~new:* +@read\n")
    assembly_of(node).reload()
    assert loop_of(node).application.users.digest != digest
    assert loop_of(node).application.users.named("new") is not None
