"""The backup of each release is restored with a MongoDB that this release has continued."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec
import pytest

from super_node.database.client import new_client
from super_node.database.writer import LedgerWriter
from super_node.demo.mongodb import EmbeddedServer
from super_node.fleet.calendar import due_plan
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.projection import next_batch
from super_node.machine.machine import Machine
from super_node.operations import books
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.restore.new_cluster import restore
from super_node.restore.verification import load_file
from super_node.runtime.rules import NEWEST
from super_node.settings import DatabaseSettings, PayoutSettings
from tests.released.kept import CLUSTER
from tests.released.test_released import RELEASES, Kept
from tests.support.local_cluster import DAILY, LocalCluster

SETTINGS = PayoutSettings(currency="EUR")


class Upgraded(LocalCluster):
    """The cluster of a release, from its backup on."""

    def __init__(self, release: str, directory: Path, uri: str) -> None:
        super().__init__()
        self.kept = Kept(release, directory)
        self.backup = self.kept.snapshots[-1].rename(directory / "before-upgrade.backup")
        self.kept.data.rename(directory / "lost")
        self.database = DatabaseSettings(uri, f"continued_{release.replace('.', '_')}")

        self.machine = load_file(self.backup, lambda _more: None).machine
        self.now_ms = self.machine.at_ms

    def upgrade(self) -> None:
        self.now_ms += 1000
        self.ok("~RULES", NEWEST)
        self.finish_booking()
        if not self.machine.ledger.periods.in_order:
            self.ok(*due_plan(self.machine.ledger.periods, DAILY, self.now_ms))

    def project(self) -> None:
        """Write to MongoDB as the projector does. Indexes and the turns' outcomes would only take time."""
        with new_client(self.database.uri) as client:
            database = client[self.database.name]
            for name in database.list_collection_names():
                database[name].delete_many({})

            batch = next_batch(self.machine.ledger, 10**6)
            writer = LedgerWriter(client, self.database.name, CLUSTER, 1)
            writer.insert_outcomes([], [record.interval for record in batch.records])
            writer.write_rows(batch.rows)
            writer.write_rewards(batch.rewards)
            writer.write_checkpoint(batch.upto_index, 0, expected=None)

    def restored(self) -> LocalCluster:
        """Restore the backup with MongoDB, and activate the newest rules as the first leader does."""
        self.project()
        settings = msgspec.structs.replace(self.kept.settings, database=self.database)
        with mock.patch("super_node.restore.new_cluster.why_in_use", return_value=""):  # it would connect
            report = restore(self.backup, settings, lambda _what, _total: None, lambda _more: None, ())
        assert (report.later.database, report.later.warning) == ("continued", None)

        (snapshot,) = self.kept.data.glob("*.snap")
        cluster = LocalCluster()
        cluster.machine = load_file(snapshot, lambda _more: None).machine
        cluster.now_ms = self.now_ms + 2 * DAY_MS
        cluster.ok("~RULES", NEWEST)
        cluster.finish_booking()
        assert Machine.load(CLUSTER, cluster.machine.dump()).digest() == cluster.machine.digest()
        return cluster


def correct(cluster: LocalCluster) -> None:
    """The audit trail's JSON is the only record of these changes."""
    running = cluster.machine.ledger.periods.running(cluster.now_ms).name
    cluster.now_ms += 1000
    cluster.ok("FLEET", "CORRECT", "later-1", "always", running, "a typo", "WEIGHT", 3)


def withdraw(cluster: LocalCluster) -> None:
    cluster.ok("REWARD", "ADJUST", "always", 40, "a bonus", "later-2")
    cluster.ok("FLEET", "WITHDRAW", "later-2", "always", "entered twice")


def pay_bonus(cluster: LocalCluster) -> None:
    cluster.ok("OWNER", "SET", "zoe", "NAME", "Zoe", "ACCOUNT", "zoe@example.org")
    books.adjust(cluster, SETTINGS, "zoe", "25.00", "EUR", "a bonus", "later-3")
    pay_owed(cluster, SETTINGS, "later-4")


def move(cluster: LocalCluster) -> None:
    """The backups from 0.10.0 on have a push token, which keeps working at the former URL."""
    cluster.ok("SETTINGS", "SET", "web.url", '"https://old.example"')
    cluster.ok("SETTINGS", "SET", "web.url", '"https://new.example"')


def everything(cluster: LocalCluster) -> None:
    for change in (correct, withdraw, pay_bonus, move):
        change(cluster)
    cluster.ok("NODE", "SITE", 1, "Bern")
    cluster.set_plan(basis="points", pool="100")  # a plan that pays for time refuses claims
    cluster.ok("REWARD", "CLAIM", "always", 10, "later-5")


def answers(cluster: LocalCluster) -> dict[str, Any]:
    ledger = cluster.machine.ledger
    return {
        "corrections": json.loads(cluster.ask("FLEET", "CORRECTIONS", "0")),
        "money": books.read_totals(cluster),
        "payments": books.list_payments(cluster),
        "points": {follower.id: follower.balance for follower in ledger.followers.in_order},
        "sites": ledger.sites,
        "former URLs": list(ledger.pushes.former_urls),
        "is upgraded": bool(ledger.upgraded_at),
    }


CASES = [(release, everything) for release in RELEASES]
CASES += [("0.11.0", change) for change in (correct, withdraw, move)]  # no other row reveals the upgrade


@pytest.mark.parametrize(("release", "change"), CASES)
def test_a_backup_gets_the_changes_since_the_upgrade(
    release: str, change: Callable[[LocalCluster], None], tmp_path: Path, server: EmbeddedServer
) -> None:
    lost = Upgraded(release, tmp_path, server.uri)
    lost.upgrade()
    change(lost)
    assert answers(lost.restored()) == answers(lost)
