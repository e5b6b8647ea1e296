"""What a probe of each type costs one node, beside Prometheus' blackbox_exporter."""

from __future__ import annotations

import http.client
import json
import logging
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext
from pathlib import Path
from typing import Any, NamedTuple

from bench.checks import A_MINUTE, Children, Intervals, served
from bench.figures import rounded
from bench.run import Run
from bench.servers import HOST, Server, cluster, running, until
from bench.sites import network_with_pings, why_unavailable
from super_node.raft.security.certificates import Files, node_name
from super_node.remote.link import Link
from tests.support.certificates import Authority
from tests.support.ports import free_port
from tests.support.servers import aiosmtpd, dnsmasq, grpcio

OURS, EXPORTER = "super node", "blackbox_exporter"
NAME = "service.test"
_SMTP = [
    {"expect": "^220 "},
    {"send": "EHLO prober\r"},
    {"expect": "^250 "},
    {"send": "STARTTLS\r"},
    {"expect": "^220 "},
    {"starttls": True},
]


class Kind(NamedTuple):
    """server: yields a port. prober, options: the exporter's module. a_minute: the rate of each program.
    pace: the length of an interval, as a share of --checks-interval-s."""

    server: Callable[[Files], AbstractContextManager[int]]
    prober: str
    options: dict[str, Any]
    a_minute: int = A_MINUTE
    pace: float = 1 / 3


@contextmanager
def _web(tls: Files | None) -> Iterator[int]:
    with served(tls) as server:
        yield server.port


# The lower rate leaves CPU time for the servers, which are written in Python.
KINDS = {
    "http": Kind(lambda _: _web(None), "http", {}),
    "https": Kind(_web, "http", {}, pace=1),
    "tcp": Kind(lambda _: _web(None), "tcp", {}),
    "tls": Kind(_web, "tcp", {"tls": True}, pace=1),
    "starttls": Kind(aiosmtpd, "tcp", {"query_response": _SMTP}, A_MINUTE // 4),
    "grpc": Kind(lambda _: grpcio({"": True}), "grpc", {}, A_MINUTE // 4),
    "grpcs": Kind(lambda tls: grpcio({"": True}, tls=tls), "grpc", {"tls": True}, A_MINUTE // 4),
    "dns": Kind(
        lambda _: dnsmasq(f"--host-record={NAME},192.0.2.1"), "dns", {"query_name": NAME, "query_type": "A"}
    ),
    "icmp": Kind(lambda _: nullcontext(0), "icmp", {}),
}


@contextmanager
def exporter(directory: Path, ca: Path, kind: Kind) -> Iterator[Server]:
    """Run blackbox_exporter with one module. It trusts `ca` like a CA of the system."""
    port, config = free_port(), directory / "blackbox.yml"
    config.write_text(json.dumps({"modules": {"it": {"prober": kind.prober, kind.prober: kind.options}}}))
    command = ["env", f"SSL_CERT_FILE={ca}", "prometheus-blackbox-exporter", f"--config.file={config}"]
    with running([*command, f"--web.listen-address={HOST}:{port}"], directory / "blackbox.log") as pid:
        with closing(http.client.HTTPConnection(HOST, port, timeout=5)) as connection:
            until(lambda: connection.connect() is None, "blackbox_exporter listens")
        yield Server(port, (pid,))


@contextmanager
def scraped(blackbox: Server, target: str, a_minute: int) -> Iterator[Callable[[], int]]:
    """Have the exporter probe the target, and yield its count of probes. Raises RuntimeError if one fails."""
    done, probes = threading.Event(), 0

    def scrape() -> None:
        nonlocal probes
        due = time.monotonic()
        with closing(http.client.HTTPConnection(HOST, blackbox.port, timeout=10)) as connection:
            while not done.wait(max(due - time.monotonic(), 0)):
                due += 60 / a_minute
                connection.request("GET", f"/probe?module=it&target={target}")
                if b"\nprobe_success 1" not in connection.getresponse().read():
                    raise RuntimeError(f"a probe of {EXPORTER} has failed")
                probes += 1

    with ThreadPoolExecutor(1) as thread:
        scraping = thread.submit(scrape)
        try:
            yield lambda: scraping.result() if scraping.done() else probes
        finally:
            done.set()
        scraping.result()


def beside_exporter(run: Run) -> dict[str, Any]:
    """By scheme: the CPU time of a probe in each interval, for both programs, and the node's turns."""
    tls = Authority(run.directory / "ca").files("web", node_name("web", 1))
    logging.getLogger("mail.log").disabled = True  # aiosmtpd logs each probe that a stopping node cuts off
    schemes = {}
    for done, scheme in enumerate(KINDS):
        run.tell(scheme, done, len(KINDS))
        if scheme != "icmp":
            schemes[scheme] = _compare(run, scheme, tls)
        elif not why_unavailable():
            with network_with_pings():
                schemes[scheme] = _compare(run, scheme, tls)
    return {"schemes": schemes}


def _compare(run: Run, scheme: str, tls: Files) -> dict[str, Any]:
    kind, directory = KINDS[scheme], run.directory / scheme
    interval_s = kind.pace * run.amounts.checks_interval_s
    count = round(kind.a_minute * interval_s / 60)
    rewards, checks = {"interval_ms": round(1000 * interval_s)}, {"networks": [HOST], "ca": str(tls.ca)}
    with (
        kind.server(tls) as our_port,
        kind.server(tls) as their_port,
        cluster(directory, run.program, 1, rewards=rewards, checks=checks) as nodes,
        Link((HOST, (node := nodes.server()).port), 30) as link,
        exporter(directory, tls.ca, kind) as blackbox,
    ):
        ours, theirs = (f"{HOST}:{port}" if port else HOST for port in (our_port, their_port))
        intervals = Intervals(link, count)
        intervals.check(f"{scheme}://{ours}" + f"/{NAME}?type=A" * (scheme == "dns"))
        until(
            lambda: intervals.next() and _turns(intervals, intervals.number - 1)["answered"] > 1,
            "probes",
            300,
        )
        with scraped(blackbox, f"{scheme}://" * (kind.prober == "http") + theirs, kind.a_minute) as probes:
            samples = round(run.amounts.intervals / kind.pace)  # every type is measured equally long
            found = _measure(samples, intervals, Children(node), lambda: (blackbox.cpu_s()[0], probes()))
    return {"checks": count, "interval_s": rounded(interval_s), **found}


def _turns(intervals: Intervals, number: int) -> dict[str, int]:
    def scored() -> dict[str, int] | None:
        shown = intervals.shown(number)
        turns = {key: shown[key] for key in ("answered", "excused", "missed")}
        return None if None in turns.values() else {key: int(each) for key, each in turns.items()}

    return until(scored, "the scores of an interval")


def _measure(
    samples: int, intervals: Intervals, children: Children, their_mark: Callable[[], tuple[float, int]]
) -> dict[str, Any]:
    """The node's CPU time is divided by its services' measured turns: exact only if none is excused."""
    turns: Counter[str] = Counter()
    cpu_us: dict[str, list[float]] = {OURS: [], EXPORTER: []}
    first, before = intervals.number, {OURS: (children.cpu_s(), 0), EXPORTER: their_mark()}
    while len(cpu_us[OURS]) < samples:
        counted = intervals.number
        intervals.next()
        cpu_s, theirs = children.cpu_s(), their_mark()
        for number in range(counted, intervals.number):
            turns.update(_turns(intervals, number))
        mark = {
            OURS: (cpu_s, turns["answered"] + turns["missed"] - (intervals.number - first)),
            EXPORTER: theirs,
        }
        # On a busy machine an interval can pass without a probe. It is then measured with the next one.
        if all(mark[name][1] > before[name][1] for name in mark):
            for name, (seconds, probes) in mark.items():
                cpu_us[name].append(rounded(1e6 * (seconds - before[name][0]) / (probes - before[name][1])))
            before = mark
    return {"cpu_us": cpu_us, "turns": dict(turns)}
