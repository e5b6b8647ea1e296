"""What a probe costs one node at 10,000 checks a minute, beside Prometheus' blackbox_exporter."""

from __future__ import annotations

import http.client
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import pairwise
from pathlib import Path
from typing import Any

from bench.checks import A_MINUTE, Children, Intervals, Served, served
from bench.figures import rounded
from bench.run import Run
from bench.servers import HOST, Server, cluster, running, until
from super_node.remote.link import Link
from super_node.security.tls import node_name
from tests.support.certificates import Authority
from tests.support.ports import free_port

OURS, EXPORTER = "super node", "blackbox_exporter"


@contextmanager
def exporter(directory: Path, ca: Path) -> Iterator[Server]:
    """Run blackbox_exporter with its default HTTP prober. It trusts `ca` like a CA of the system."""
    port, config = free_port(), directory / "blackbox.yml"
    config.write_text("modules: {http_2xx: {prober: http}}\n")
    command = ["env", f"SSL_CERT_FILE={ca}", "prometheus-blackbox-exporter", f"--config.file={config}"]
    with running([*command, f"--web.listen-address={HOST}:{port}"], directory / "blackbox.log") as pid:
        with closing(http.client.HTTPConnection(HOST, port, timeout=5)) as connection:
            until(lambda: connection.connect() is None, "blackbox_exporter listens")
        yield Server(port, (pid,))


@contextmanager
def scraped(blackbox: Server, url: str) -> Iterator[None]:
    """Have the exporter probe the URL at the node's rate. Raises RuntimeError if a probe fails."""
    done = threading.Event()

    def scrape() -> None:
        due = time.monotonic()
        with closing(http.client.HTTPConnection(HOST, blackbox.port, timeout=10)) as connection:
            while not done.wait(max(due - time.monotonic(), 0)):
                due += 60 / A_MINUTE
                connection.request("GET", f"/probe?target={url}")
                if b"\nprobe_success 1" not in connection.getresponse().read():
                    raise RuntimeError(f"a probe of {EXPORTER} has failed")

    with ThreadPoolExecutor(1) as thread:
        scraping = thread.submit(scrape)
        try:
            yield
        finally:
            done.set()
        scraping.result()


def beside_exporter(run: Run) -> dict[str, Any]:
    """By scheme: the CPU time of a probe in each interval, for both programs, and the node's turns."""
    interval_s = run.amounts.checks_interval_s
    count = round(A_MINUTE * interval_s / 60)
    tls = Authority(run.directory / "ca").files("web", node_name("web", 1))
    rewards, checks = {"interval_ms": round(1000 * interval_s)}, {"networks": [HOST], "ca": str(tls.ca)}
    schemes = {}
    with (
        cluster(run.directory, run.program, 1, rewards=rewards, checks=checks) as nodes,
        Link((HOST, (node := nodes.server()).port), 30) as link,
        exporter(run.directory, tls.ca) as blackbox,
        served() as plain, served() as its_plain, served(tls) as secure, served(tls) as its_secure,
    ):  # fmt: skip
        intervals, children = Intervals(link, count), Children(node)
        for done, (scheme, servers) in enumerate(
            {"http": (plain, its_plain), "https": (secure, its_secure)}.items()
        ):
            run.tell(scheme, done, 2)
            schemes[scheme] = _measure(run, intervals, children, blackbox, *servers)
    return {"checks": count, "schemes": schemes}


def _measure(
    run: Run, intervals: Intervals, children: Children, blackbox: Server, ours: Served, theirs: Served
) -> dict[str, Any]:
    intervals.check(ours.url)
    until(lambda: intervals.next() and ours.requests, "the first probes", 300)
    first = intervals.number
    marks: list[dict[str, tuple[float, int]]] = []

    def next_mark() -> dict[str, tuple[float, int]] | None:
        """On a busy machine an interval can pass without a probe. It is then measured with the next one."""
        if marks:
            intervals.next()
        mark = {OURS: (children.cpu_s(), ours.requests), EXPORTER: (blackbox.cpu_s()[0], theirs.requests)}
        idle = marks and any(
            a == b for name in mark for a, b in zip(mark[name], marks[-1][name], strict=True)
        )
        return None if idle else mark

    with scraped(blackbox, theirs.url):
        while len(marks) <= run.amounts.intervals:
            marks.append(until(next_mark, "an interval with probes", 300))
    turns: Counter[str] = Counter()
    for shown in map(intervals.shown, range(first, intervals.number)):
        turns.update({key: int(shown[key]) for key in ("answered", "excused", "missed")})
    cpu_us = {
        name: [
            rounded(1e6 * (b[name][0] - a[name][0]) / (b[name][1] - a[name][1])) for a, b in pairwise(marks)
        ]
        for name in (OURS, EXPORTER)
    }
    return {"cpu_us": cpu_us, "turns": dict(turns)}
