"""How long Redis clients take to write again after their node has died or gone silent."""

from __future__ import annotations

from typing import Any

from bench.figures import rounded
from bench.run import Run
from bench.servers import Nodes, founded
from tests.proof.libraries import comeback, installed

PATIENCE_S = 8.0


class _Nodes(comeback.Machines, Nodes):
    """The addresses of the one, the processes of the other."""


def clients(run: Run) -> dict[str, Any]:
    """seconds: by client, settings and failure; None where the client was not back in time."""
    if not installed.VERSIONS.exists():
        installed.install()
    aware, plain = comeback.cluster_clients(), comeback.plain_clients()
    groups = {
        "its defaults": {name: client.with_defaults() for name, client in aware.items()},
        "as advised": aware,
        "HAProxy": plain,
    }
    everyone = {f"{name}|{group}": each for group in groups for name, each in groups[group].items()}
    seconds: dict[str, dict[str, list[float | None]]] = {name: {} for name in everyone}
    failures = ["killed", "silent"] * max(1, run.amounts.kills // 3)
    with founded(_Nodes(run.directory), run.program) as nodes:
        for done, failure in enumerate(failures):
            run.tell(f"failure {done + 1}", done, len(failures))
            silent = failure == "silent"
            back = comeback.seconds_until_back(nodes, everyone, silent=silent, patience_s=PATIENCE_S)
            for name, took in back.items():
                seconds[name].setdefault(failure, []).append(took and rounded(took))
            if silent:
                nodes.resume(comeback.VICTIM)
            else:
                nodes.start(comeback.VICTIM, program=run.program)
            nodes.catch_up(comeback.VICTIM)
    pip, npm = (installed.versions()[each] for each in ("pip", "npm"))
    return {
        "versions": f"redis-py {pip['redis']}, ioredis {npm['ioredis']}, node-redis {npm['redis']}",
        "seconds": seconds,
    }
