"""The CPU time, memory and disk of the whole job, beside Prometheus with blackbox_exporter.

Both probe the same nginx at the same time, in a network namespace without a route out.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

from pymongo import MongoClient

from bench.figures import rounded
from bench.run import SOURCES, Run
from bench.servers import HOST, cluster, running
from bench.web_services import NETWORK, SYSTEM_CAS, WebServices
from super_node.demo.mongodb import EmbeddedServer
from tests.proof.deploy import steps
from tests.proof.deploy.internet import TOOLS, Internet, new_namespace
from tests.support.ports import free_port
from tests.support.usage import cpu_s_of

NODE, PEER, MONGOD, CADDY = "node", "Prometheus and blackbox_exporter", "mongod", "Caddy"
WARM_UP, INTERVALS = 2.2, 3  # the first is in intervals too
_EXPORTER = f"{HOST}:9115"
_TOOLS = (*TOOLS, "nginx", "openssl", "mongod", "prometheus", "prometheus-blackbox-exporter")


@dataclass(frozen=True)
class _System:
    """Processes, which count with their children. stored(): the size of their data in bytes."""

    pids: tuple[int, ...]
    stored: Callable[[], int] = lambda: 0

    def counters(self) -> tuple[float, int]:
        """Return the CPU seconds and the bytes stored."""
        return sum(map(cpu_s_of, self._family())), self.stored()

    def memory_mib(self) -> float:
        """Return the proportional set size, which divides a shared page among its processes."""
        texts = (Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in self._family())
        return rounded(sum(int(text.partition("\nPss:")[2].split()[0]) for text in texts) / 1024)

    def _family(self) -> list[int]:
        pids = list(self.pids)
        for pid in pids:
            for children in Path(f"/proc/{pid}").glob("task/*/children"):
                with suppress(FileNotFoundError):  # the thread has ended
                    pids += map(int, children.read_text().split())
        return pids


def beside_prometheus(run: Run) -> dict[str, Any]:
    """Return the figures of each system, by installation."""
    if os.geteuid() != 0:
        return {"skipped": "only root can create a network namespace"}
    if missing := [each for each in _TOOLS if not shutil.which(each)]:
        return {"skipped": f"not installed: {', '.join(missing)}"}
    count = run.amounts.cost_services
    installations = {
        f"{count:,} HTTPS services": (_with_defaults, count, "https"),
        f"{10 * count:,} HTTPS services": (_with_defaults, 10 * count, "https"),
        f"{count:,} HTTPS services, from `setup`": (_from_setup, count, "https"),
        f"{count:,} HTTP services": (_with_defaults, count, "http"),
    }
    found = {}
    for number, (name, (measure, size, scheme)) in enumerate(installations.items()):
        run.tell(name, number, len(installations))
        directory = run.directory / str(number)
        directory.mkdir()
        with ExitStack() as stack:
            found[name] = measure(run, WebServices(size, scheme, directory), stack)
    return found


def _with_defaults(run: Run, services: WebServices, stack: ExitStack) -> dict[str, Any]:
    directory = services.directory
    stack.enter_context(new_namespace())
    stack.enter_context(services.served())
    stack.enter_context(mock.patch.dict(os.environ, SSL_CERT_FILE=str(services.trusted)))
    mongo = stack.enter_context(EmbeddedServer(directory / "mongodb", HOST, free_port()))
    client = stack.enter_context(MongoClient[Any](mongo.uri))
    settings: dict[str, Any] = {
        "rewards": {"interval_ms": 1000 * run.amounts.cost_interval_s},
        "checks": {"networks": [str(NETWORK)]},
        "database": {"uri": mongo.uri, "name": "bench"},
    }
    nodes = stack.enter_context(cluster(directory / "node", run.program, 1, **settings))
    peer = _start_peer(run, services, stack)
    (directory / "fleet.csv").write_text(_sheet(services))
    command = [*run.program, "fleet", "apply", "fleet.csv", "--config", str(nodes.config)]
    subprocess.run(command, cwd=directory, stdout=subprocess.DEVNULL, check=True)
    assert mongo.pid is not None
    node = _System(nodes.server().pids, partial(_used_bytes, nodes.directory))
    mongod = _System((mongo.pid,), lambda: client["bench"].command("dbStats")["dataSize"])
    found = _measure(run, services, {NODE: node, PEER: peer, MONGOD: mongod})
    for path in ("/", "/api/v1/fleet"):
        url = f"http://{HOST}:{nodes.addresses[1]['http_port']}{path}"
        subprocess.run(["curl", "--noproxy", "*", "-fsS", "--output", os.devnull, url], check=True)
    found[NODE]["with_pages_mib"] = node.memory_mib()
    return found


def _from_setup(run: Run, services: WebServices, stack: ExitStack) -> dict[str, Any]:
    directory = services.directory
    internet = Internet(directory, stack)
    stack.enter_context(services.served())
    host = internet.machine("fleet")
    host.write("/root/trusted.pem", services.trusted.read_text())
    host.type(f"cat /root/trusted.pem >> {SYSTEM_CAS}")
    if run.program != SOURCES:
        host.install(Path(run.program[0]).parent.parent)
    internet.point(steps.DOMAIN, host.address)
    host.type(steps.as_anna(steps.SETUP, run.amounts.cost_interval_s, str(NETWORK)))
    with steps.logged_in_by_mail(internet):
        peer = _start_peer(run, services, stack)
        host.write("/root/fleet.csv", _sheet(services))
        host.type("super-node fleet apply fleet.csv")
    node = _System((host.pid_of("super-node@1"),), partial(_used_bytes, host.root / "var/lib/super-node"))
    found = _measure(run, services, {NODE: node, PEER: peer, CADDY: _System((host.pid_of("caddy"),))})
    found[NODE]["with_pages_mib"] = found[NODE]["memory_mib"]
    return found


def _sheet(services: WebServices) -> str:
    rows = (f"web-{number},{url},owner-{number // 3}\n" for number, url in enumerate(services.urls("ours")))
    return "name,url,owner\n" + "".join(rows)


def _start_peer(run: Run, services: WebServices, stack: ExitStack) -> _System:
    """Start Prometheus with its exporter."""
    directory = services.directory
    (directory / "blackbox.yml").write_text("modules: {http_2xx: {prober: http}}")
    job = {
        "job_name": "fleet",
        "scrape_interval": f"{run.amounts.cost_interval_s}s",
        "metrics_path": "/probe",
        "static_configs": [{"targets": services.urls("peer")}],
        "relabel_configs": [
            {"source_labels": ["__address__"], "target_label": "__param_target"},
            {"source_labels": ["__address__"], "target_label": "instance"},
            {"target_label": "__address__", "replacement": _EXPORTER},
        ],
    }
    (directory / "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))

    def start(*command: str) -> int:
        with mock.patch.dict(os.environ, SSL_CERT_FILE=str(services.trusted)):
            return stack.enter_context(running(command, directory / f"{command[0]}.log"))

    exporter = start(
        "prometheus-blackbox-exporter",
        f"--config.file={directory}/blackbox.yml",
        f"--web.listen-address={_EXPORTER}",
    )
    prometheus = start(
        "prometheus", f"--config.file={directory}/prometheus.yml", f"--storage.tsdb.path={directory}/tsdb"
    )
    return _System((prometheus, exporter), partial(_used_bytes, directory / "tsdb"))


def _used_bytes(directory: Path) -> int:
    """Return the size of the files, without preallocated space. Backups are rotated, and do not count."""
    files = (each for each in directory.rglob("*") if each.is_file() and each.suffix != ".backup")
    return sum(len(each.read_bytes().rstrip(b"\0")) for each in files)


def _measure(run: Run, services: WebServices, systems: dict[str, _System]) -> dict[str, Any]:
    """Raises RuntimeError unless both sides have done the work."""
    interval_s = run.amounts.cost_interval_s
    log = services.access_log
    time.sleep(WARM_UP * interval_s)
    before = {name: each.counters() for name, each in systems.items()}
    logged = log.stat().st_size
    time.sleep(INTERVALS * interval_s)
    hits = log.read_bytes()[logged:]
    minutes = INTERVALS * interval_s / 60
    found = {}
    for name, system in systems.items():
        changes = zip(before[name], system.counters(), strict=True)
        cpu_s, stored = ((new - old) / minutes for old, new in changes)
        found[name] = {
            "cpu_s": rounded(cpu_s),
            "memory_mib": system.memory_mib(),
            "stored_mb": rounded(stored * 1440 / 1e6),
        }
    for path in ("/ours", "/peer"):
        if (probes := hits.count(path.encode())) < 0.9 * services.count * INTERVALS:
            raise RuntimeError(f"{path} got only {probes} of {services.count * INTERVALS} probes")
    return found
