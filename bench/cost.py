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
from ipaddress import ip_network
from pathlib import Path
from typing import Any

from pymongo import MongoClient

from bench.figures import rounded
from bench.run import SOURCES, Run
from bench.servers import HOST, cluster, running
from super_node.demo.mongodb import EmbeddedServer
from tests.proof.deploy import steps
from tests.proof.deploy.internet import TOOLS, Internet, new_namespace
from tests.support.ports import free_port
from tests.support.usage import cpu_s_of

NODE, PEER, MONGOD, CADDY = "node", "Prometheus and blackbox_exporter", "mongod", "Caddy"
WARM_UP, INTERVALS = 2.2, 3  # the first is in intervals too
NETWORK, PORT = ip_network("10.71.0.0/16"), 8080  # of the services
_EXPORTER = f"{HOST}:9115"
_TOOLS = (*TOOLS, "nginx", "mongod", "prometheus", "prometheus-blackbox-exporter")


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
        f"{count:,} services": partial(_with_defaults, count=count),
        f"{10 * count:,} services": partial(_with_defaults, count=10 * count),
        f"{count:,} services, from `setup`": partial(_from_setup, count=count),
    }
    found = {}
    for number, (name, measure) in enumerate(installations.items()):
        run.tell(name, number, len(installations))
        directory = run.directory / str(number)
        directory.mkdir()
        with ExitStack() as stack:
            found[name] = measure(run, directory, stack)
    return found


def _with_defaults(run: Run, directory: Path, stack: ExitStack, count: int) -> dict[str, Any]:
    stack.enter_context(new_namespace())
    mongo = stack.enter_context(EmbeddedServer(directory / "mongodb", HOST, free_port()))
    client = stack.enter_context(MongoClient[Any](mongo.uri))
    settings: dict[str, Any] = {
        "rewards": {"interval_ms": 1000 * run.amounts.cost_interval_s},
        "checks": {"networks": [str(NETWORK)]},
        "database": {"uri": mongo.uri, "name": "bench"},
    }
    nodes = stack.enter_context(cluster(directory / "node", run.program, 1, **settings))
    peer = _start_peer(run, directory, stack, count)
    (directory / "fleet.csv").write_text(_sheet(count))
    command = [*run.program, "fleet", "apply", "fleet.csv", "--config", str(nodes.config)]
    subprocess.run(command, cwd=directory, stdout=subprocess.DEVNULL, check=True)
    assert mongo.pid is not None
    node = _System(nodes.server().pids, partial(_used_bytes, nodes.directory))
    mongod = _System((mongo.pid,), lambda: client["bench"].command("dbStats")["dataSize"])
    found = _measure(run, directory, count, {NODE: node, PEER: peer, MONGOD: mongod})
    for path in ("/", "/api/v1/fleet"):
        url = f"http://{HOST}:{nodes.addresses[1]['http_port']}{path}"
        subprocess.run(["curl", "--noproxy", "*", "-fsS", "--output", os.devnull, url], check=True)
    found[NODE]["with_pages_mib"] = node.memory_mib()
    return found


def _from_setup(run: Run, directory: Path, stack: ExitStack, count: int) -> dict[str, Any]:
    internet = Internet(directory, stack)
    host = internet.machine("fleet")
    if run.program != SOURCES:
        host.install(Path(run.program[0]).parent.parent)
    internet.point(steps.DOMAIN, host.address)
    host.type(steps.as_anna(steps.SETUP, run.amounts.cost_interval_s, str(NETWORK)))
    with steps.logged_in_by_mail(internet):
        peer = _start_peer(run, directory, stack, count)
        host.write("/root/fleet.csv", _sheet(count))
        host.type("super-node fleet apply fleet.csv")
    node = _System((host.pid_of("super-node@1"),), partial(_used_bytes, host.root / "var/lib/super-node"))
    found = _measure(run, directory, count, {NODE: node, PEER: peer, CADDY: _System((host.pid_of("caddy"),))})
    found[NODE]["with_pages_mib"] = found[NODE]["memory_mib"]
    return found


def _urls(count: int, path: str) -> list[str]:
    return [f"http://{NETWORK[number + 1]}:{PORT}/{path}" for number in range(count)]


def _sheet(count: int) -> str:
    rows = (f"web-{number},{url},owner-{number // 3}\n" for number, url in enumerate(_urls(count, "ours")))
    return "name,url,owner\n" + "".join(rows)


def _start_peer(run: Run, directory: Path, stack: ExitStack, count: int) -> _System:
    """Start the services, and Prometheus with its exporter."""
    subprocess.run(["ip", "route", "add", "local", str(NETWORK), "dev", "lo"], check=True)
    (directory / "nginx.conf").write_text(
        "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}\n"
        f"http {{ access_log hits; server {{ listen {PORT}; return 200 ok; }} }}\n"
    )
    (directory / "blackbox.yml").write_text("modules: {http_2xx: {prober: http}}")
    job = {
        "job_name": "fleet",
        "scrape_interval": f"{run.amounts.cost_interval_s}s",
        "metrics_path": "/probe",
        "static_configs": [{"targets": _urls(count, "peer")}],
        "relabel_configs": [
            {"source_labels": ["__address__"], "target_label": "__param_target"},
            {"source_labels": ["__address__"], "target_label": "instance"},
            {"target_label": "__address__", "replacement": _EXPORTER},
        ],
    }
    (directory / "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))

    def start(*command: str) -> int:
        return stack.enter_context(running(command, directory / f"{command[0]}.log"))

    start("nginx", "-p", str(directory), "-c", "nginx.conf")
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


def _measure(run: Run, directory: Path, count: int, systems: dict[str, _System]) -> dict[str, Any]:
    """Raises RuntimeError unless both sides have done the work."""
    interval_s, log = run.amounts.cost_interval_s, directory / "hits"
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
        if (probes := hits.count(path.encode())) < 0.9 * count * INTERVALS:
            raise RuntimeError(f"{path} got only {probes} of {count * INTERVALS} probes")
    return found
