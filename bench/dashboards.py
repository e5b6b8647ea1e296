"""How fast the dashboard of a large fleet opens, and what ten open dashboards cost a full load of SETs."""

from __future__ import annotations

import math
import shutil
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from itertools import cycle, pairwise
from typing import Any

from playwright.sync_api import sync_playwright

from bench.checks import A_MINUTE, Intervals, served
from bench.figures import rounded
from bench.loads import fill
from bench.periods import enroll
from bench.run import Run
from bench.servers import HOST, cluster, running
from super_node.remote.link import Link

EVERY_S = 5.0  # as web/static/live.js asks
QUERIES = (
    *("", "", "", "", "health=down", "q=web-1", "q=refused", "sort=uptime", "sort=name&page=2"),
    "owner=owner-1",
)
_CHROMIUM = ["--no-sandbox", "--disable-gpu", "--disable-background-networking"]


def open_and_watch(run: Run) -> dict[str, Any]:
    """rate: SETs a second in each interval with dashboards; without: the mean of the two around it."""
    count, interval_s, keys = run.amounts.services, run.amounts.checks_interval_s, run.amounts.keys // 10
    turn_every, rounds = math.ceil(count / (A_MINUTE * interval_s / 60)), run.amounts.rounds
    rewards = {"interval_ms": round(1000 * interval_s), "turn_every": turn_every}
    with (
        served() as http,
        cluster(run.directory, run.program, rewards=rewards, checks={"networks": [HOST]}) as nodes,
        Link((HOST, (leader := nodes.server()).port), 30) as link,
    ):
        port, intervals = nodes.addresses[nodes.leader()]["http_port"], Intervals(link, 0)
        fill(leader, keys)
        intervals.next()
        enroll(link, count, http.url)
        for done in range(turn_every + 1):
            run.tell("probing each service once", done, turn_every + 1)
            intervals.next()
        views = [_first_view(port, intervals) for _ in range(math.ceil(rounds / 3))]
        load = f"redis-benchmark -h {HOST} -p {leader.port} -c 50 -n 2000000000 -r {keys} -d 64 -t set --csv"
        with running(load.split(), run.directory / "load.log"):
            marks, codes = [intervals.next(), intervals.next()], list[int]()
            for done in range(rounds):
                run.tell(f"round {done + 1}", done, rounds)
                with _dashboards(port, codes):
                    marks.append(intervals.next())
                marks.append(intervals.next())
    rates = [(b[1] - a[1]) / (b[0] - a[0]) for a, b in pairwise(marks)]
    return {
        "services": count,
        "first_view_s": [rounded(each) for each in views],
        "rate": [rounded(each) for each in rates[1::2]],
        "without": [rounded((a + b) / 2) for a, b in pairwise(rates[::2])],
        "answers": [codes.count(200), len(codes)],
    }


def _first_view(port: int, intervals: Intervals) -> float:
    """Return how long a new browser takes to show the table, after an interval in which nobody has looked."""
    with sync_playwright() as playwright:
        page = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=_CHROMIUM).new_page()
        intervals.next()
        began = time.monotonic()
        page.goto(f"http://{HOST}:{port}/", wait_until="commit")
        page.wait_for_function("() => document.querySelector('#services tbody tr')?.offsetHeight")
        return time.monotonic() - began


@contextmanager
def _dashboards(port: int, codes: list[int]) -> Iterator[None]:
    """Ask as ten open dashboards do, and add the status of each answer to codes."""
    stop = threading.Event()

    def watch() -> None:
        with closing(HTTPConnection(HOST, port, timeout=10)) as connection:
            began = time.monotonic()
            for sent, query in enumerate(cycle(QUERIES)):
                if stop.wait(began + sent * EVERY_S / len(QUERIES) - time.monotonic()):
                    return
                connection.request("GET", f"/services?{query}")
                with connection.getresponse() as response:
                    response.read()
                    codes.append(response.status)

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
