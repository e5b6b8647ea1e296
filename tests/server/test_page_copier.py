"""While a snapshot or digest child runs, each housekeeping touches the next batch of probed services."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from super_node.machine.machine import SMALL_WEIGHT
from super_node.raft.worker.digests import Digester
from super_node.raft.worker.snapshots import POLL_MS
from super_node.runtime.rules import NEWEST
from super_node.server import page_copier
from tests.raft.worker.conftest import every_node_ends  # noqa: F401
from tests.raft.worker.snapshot_support import DONE, Script, until, write
from tests.server.product_bench import following, leading_alone


def test_after_each_fork_the_probed_services_are_touched_once_in_batches(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(page_copier, "TOUCHED_PER_STEP", 2)
    script, read = Script(), list[str]()
    bench = leading_alone(tmp_path, fork=script, newest_rules=NEWEST)
    until(bench, lambda: bench.machine.rules == NEWEST, after_ms=POLL_MS)
    services = [f"web-{n}" for n in range(5)]
    for name in services:
        bench.ask([b"FOLLOWER", b"SET", name.encode(), b"ENROLL", b"CHECK", b"https://example.org/"])

    class Recording(dict[str, Any]):
        def __getitem__(self, name: str) -> Any:
            read.append(name)
            return super().__getitem__(name)

    terms = bench.machine.ledger.terms
    terms.latest = Recording(terms.latest)
    for _ in range(2):
        write(bench, 1)
        script.outcome = None
        bench.submit([b"RAFT", b"SNAPSHOT"])
        until(bench, lambda: bench.snapshots.running)
        read.clear()
        for count in (2, 4, 5, 5):
            bench.turn(after_ms=POLL_MS)
            assert len(read) == count
        assert sorted(read) == services
        script.outcome = DONE
        until(bench, lambda: not bench.snapshots.running, after_ms=POLL_MS)
    bench.close()


def test_after_each_fork_the_probed_services_are_touched_in_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    """The second fork for a digest follows the first one without a housekeeping in between."""
    bench = following()
    bench.replicate(*([b"SET", b"%d" % key, b"v"] for key in range(SMALL_WEIGHT)))
    touched: list[tuple[int, int]] = []
    monkeypatch.setattr(
        bench.machine.ledger.terms, "touch", lambda start, stop: touched.append((start, stop))
    )
    monkeypatch.setattr(page_copier, "TOUCHED_PER_STEP", 2)
    digester = Digester(bench.machine, lambda _compute: Mock(poll=lambda: None))
    monkeypatch.setattr(bench.digests, "_digester", digester)
    bench.turn()

    for _ in range(2):
        bench.replicate([b"~DIGEST"])
        bench.turn()
        digester.close()
    bench.turn()
    assert touched == [(0, 2), (2, 4)] * 2
