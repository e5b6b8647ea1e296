"""Each library at its work, with clients on all three nodes, through a kill -9 of the leader."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.proof.libraries.contenders import offered
from tests.proof.libraries.kinds import KINDS
from tests.proof.libraries.trial import Trial
from tests.support.cluster import running

# Clients ask for this as they connect, and go on without it.
HARMLESS = "maint_notifications"
# Nodes hold a command for two of the longest timeouts. With these a split vote hardly ever outlasts that.
RAFT = {"election_timeout_ms": [500, 1500]}


@pytest.mark.timeout(300)
@pytest.mark.parametrize("kind", KINDS)
def test_through_a_kill_of_the_leader(kind: str, tmp_path: Path) -> None:
    with running(tmp_path, raft=RAFT) as cluster, offered(tmp_path) as uses:
        leader = cluster.leader()
        ports = [cluster.client_ports[node] for node in (*cluster.followers(), leader)]

        def kill() -> None:
            assert cluster.info(leader)["role"] == "leader"
            cluster.kill(leader)

        trial = Trial([use for use in uses if use.kind == kind], ports, kill)
        trial.run()
        answered = [
            f"{use} was answered: {error}"
            for use, taps in trial.taps.items()
            for error in {error for tap in taps for error in tap.errors if HARMLESS not in error.lower()}
        ]
        if answered or trial.faults:
            pytest.fail("\n".join([*answered, trial.report()]), pytrace=False)
        cluster.start(leader)
        cluster.ready(leader)
        cluster.agree()
