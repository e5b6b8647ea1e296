"""A RaftClient beside a Python client of etcd: writes and linearizable reads from another process."""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import Any

from bench.machine_nodes import Nodes, System, builds, cluster, install, started
from bench.machine_program import CLIENT, ETCD, KEYS, PLAIN, TYPED
from bench.markdown import number, ratios, spread, table
from bench.own_machine import ONE_WRITER, THREAD_LOADS, Rates, in_rounds, rate, record
from bench.run import Run
from bench.servers import etcd

# The client imports protobuf, but does not declare it.
ETCD_PACKAGES = ("etcd-sdk-python==0.0.7", "grpcio==1.86.1", "protobuf==7.36.2")
CLIENT_ID = 0


def beside_etcd(run: Run) -> Rates:
    """Measure each client once in each round, with a new cluster."""
    ours = builds(run)[0]
    systems = [ours._replace(name=kind, kind=kind) for kind in (TYPED, PLAIN)]
    systems.append(System(ETCD, ours.python, install(*ETCD_PACKAGES), ETCD))

    rates: Rates = {}
    for system in in_rounds(run, systems):
        start_client = _etcd_client if system.kind == ETCD else _raft_client
        with start_client(system, run.directory) as client:
            client.ask(CLIENT_ID, "write_keys")
            for load, request in THREAD_LOADS.items():
                record(rates, load, system.name, rate(run, client, CLIENT_ID, request))
    return rates


@contextmanager
def _raft_client(system: System, parent: Path) -> Iterator[Nodes]:
    with cluster(system, parent) as nodes:
        nodes.settled_leader()
        client = Nodes(system._replace(kind=f"{system.kind} {CLIENT}"), nodes.directory, nodes.ports)
        with started(client, CLIENT_ID):
            yield client


@contextmanager
def _etcd_client(system: System, parent: Path) -> Iterator[Nodes]:
    directory = parent / system.name
    directory.mkdir()
    with etcd(directory) as leader, started(Nodes(system, directory, [leader.port]), CLIENT_ID) as client:
        yield client
    shutil.rmtree(directory)


def section(found: Rates, _amounts: Mapping[str, Any]) -> list[str]:
    """Return the paragraphs and tables of the page."""
    rows = []
    for load, rates in found.items():
        medians = [number(median(rates[name])) for name in (ETCD, PLAIN)]
        to_etcd = spread(ratios(rates[PLAIN], rates[ETCD]))
        rows.append([load, *medians, to_etcd, spread(ratios(rates[TYPED], rates[PLAIN]))])

    packages = ", ".join(ETCD_PACKAGES).replace("==", " ")
    return [
        f"A fourth process writes and reads {KEYS:,} rows of five fields, and its threads share one client. "
        "Both clusters have three nodes and their default settings, so writes are synced and reads are "
        f"linearizable. The client of etcd ({packages}) calls the leader over gRPC, and stores each row as "
        f"JSON. Rounds: {len(found[ONE_WRITER][ETCD])}.",
        table(["per second", "etcd", "RaftClient", "÷ etcd", "typed ÷ plain"], rows),
    ]
