"""The demo as its user sees it: one run of it, looked at from all sides, and ended with Ctrl-C.

The tests share the run and follow one another. What they type is taken from the lines that the demo
prints for copying.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urljoin
from urllib.request import HTTPCookieProcessor, OpenerDirector, build_opener

import pytest
import redis

from super_node.demo.demo import readable_news
from super_node.demo.plan import plan_members, port_free, ports_in_use
from super_node.remote.link import OPEN, fields
from super_node.remote.reports import ask_node
from tests.support.cluster import ROOT
from tests.support.mongodb import need_server
from tests.support.ports import DEMOS
from tests.support.waiting import eventually

MARK = "TEST_OF_THE_DEMO"  # in the environment of the demo and so of every process that it starts
pytestmark = [pytest.mark.process, pytest.mark.proof, pytest.mark.stand_in]


class RunningDemo:
    """The process, what it has printed so far, and a client of its first node that is reached."""

    def __init__(self, directory: Path, *options: str) -> None:
        self.directory = directory
        self.mark = f"{MARK}={directory}"
        self.ports = next(base for base in DEMOS if self._usable(base))
        self.output_file = directory / "output"
        environ = {name: value for name, value in os.environ.items() if not name.startswith("SUPER_NODE_")}
        environ |= {
            MARK: str(directory),
            "SUPER_NODE_DATABASE__URI": f"mongodb://127.0.0.1:{self.ports}",
            "SUPER_NODE_REWARDS__INTERVAL_MS": "500",
            "PYTHONUNBUFFERED": "1",
        }
        command = [sys.executable, str(ROOT / "super_node.py"), "demo", "--ports", str(self.ports)]
        with self.output_file.open("wb") as output:
            self.process = subprocess.Popen(
                [*command, "--data-dir", str(directory / "demo"), *options],
                cwd=ROOT,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env=environ,
                start_new_session=True,
            )

    @staticmethod
    def _usable(base: int) -> bool:
        return not ports_in_use(plan_members(3, base)) and port_free("127.0.0.1", base)

    def output(self) -> str:
        return self.output_file.read_text(encoding="utf-8")

    def start_up_output(self) -> str:
        """Return the output up to the last login link, or "" while that is missing."""
        found = re.match(r"(?s).*As the owner: [^\n]*\n[^\n]*\n", self.output())
        return found[0] if found else ""

    def line(self, title: str) -> list[str]:
        """The words of a line to copy, which begins with title."""
        found = re.search(rf"^[│ ]*{re.escape(title)} +(.*?)[│ ]*$", self.output(), re.MULTILINE)
        assert found, f"no line {title!r} in the output:\n{self.output()}"
        return shlex.split(found[1], comments=True)

    def links(self) -> list[str]:
        return re.findall(r"http\S+/login/\S+", self.output())

    def ask(self, *words: str) -> Any:
        """The answer of the first node that gives one."""
        problem: Exception | None = None
        for number in (1, 2, 3):
            client = redis.Redis(port=self.ports + 100 + number, socket_timeout=5, decode_responses=True)
            try:
                return client.execute_command(*words)
            except redis.ConnectionError as error:
                problem = error
            finally:
                client.close()
        raise AssertionError(f"no node answers: {problem}")

    def balances(self) -> dict[str, int]:
        return fields(self.ask("REWARD", "TOP", "100"))

    def info(self, follower: str) -> dict[str, Any]:
        return fields(self.ask("FOLLOWER", "INFO", follower))

    def interrupt(self) -> None:
        """Ctrl-C ends everything, in good order."""
        assert len(self.processes()) >= 4  # the demo, three nodes, perhaps a database
        self.process.send_signal(signal.SIGINT)
        assert self.process.wait(40) == 0, self.output()
        assert self.processes() == {}
        assert "stopped, nothing is left running" in self.output()
        assert "had to be killed" not in self.output()
        logs = (self.directory / "demo" / "logs").glob("*.log")
        assert [line for log in logs for line in log.read_text().splitlines() if "CRITICAL" in line] == []

    def processes(self) -> dict[int, str]:
        """Everything that the demo started or is, found by the mark: process id -> command line."""
        found = {}
        for entry in Path("/proc").iterdir():
            if not entry.name.isdigit():
                continue
            with contextlib.suppress(OSError):  # it has just ended
                if self.mark.encode() in (entry / "environ").read_bytes().split(b"\0"):
                    found[int(entry.name)] = (entry / "cmdline").read_bytes().replace(b"\0", b" ").decode()
        return found


@contextlib.contextmanager
def started(directory: Path, *options: str) -> Iterator[RunningDemo]:
    """The demo, as soon as it has said where to look. Ctrl-C ends it."""
    if not Path("/proc/self/environ").exists():
        pytest.skip("finds the demo's processes in /proc, which this system does not have")
    running = RunningDemo(directory, *options)
    try:
        eventually(
            lambda: running.start_up_output() or running.process.poll() is not None,
            "the lines that say where to look",
            100,
        )
        assert running.process.poll() is None, running.output()
        yield running
        running.interrupt()
    finally:
        running.process.kill()
        running.process.wait()
        for pid in running.processes():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


@pytest.fixture(scope="module")
def demo(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningDemo]:
    with started(tmp_path_factory.mktemp("demo-end-to-end")) as running:
        yield running


def test_points_grow_and_shrink(demo: RunningDemo) -> None:
    before = demo.balances()

    def moved() -> bool:
        changes = {name: points - before[name] for name, points in demo.balances().items()}
        return changes.pop("boathouse-hotspot") < 0 == changes.pop("photo-archive") < min(changes.values())

    eventually(moved, "points for all but the services that are down or in maintenance", 30)


def test_web_services_are_judged_by_the_majority(demo: RunningDemo) -> None:
    for told in (
        r"Water Tower gateway: up, \+60 points \(.*200 in",
        r"Boathouse hotspot: missed, -5 points \(.*wrong status 503",
        r"Photo archive: excused \(maintenance: moving to larger disks",
    ):
        eventually(lambda told=told: re.search(told, demo.output()), told, 40)
    why = "node 2: connection closed without an HTTP response; 1 and 3: 200 in"
    eventually(lambda: demo.info("water-tower-gateway")["why"].startswith(why), "one node outvoted", 30)


def test_the_login_links_come_last(demo: RunningDemo) -> None:
    lines = demo.start_up_output().splitlines()
    assert [line.strip() for line in lines[-5::2]] == demo.links()
    for earlier in ("Water Tower gateway:", "Boathouse hotspot:", "Photo archive:", "login-link", "Ctrl-C"):
        assert earlier in demo.start_up_output()


def test_each_link_logs_its_role_in(demo: RunningDemo) -> None:
    for link, (path, text) in zip(
        demo.links(),
        [("/people", "Bob Novak"), ("/payouts", "Review"), ("/requests", "Outage of Town Hall gateway")],
        strict=True,
    ):
        browser = build_opener(HTTPCookieProcessor())

        def read(url: str, form: bytes | None = None, browser: OpenerDirector = browser) -> str:
            with browser.open(url, form, timeout=30) as page:
                return str(page.read().decode())

        read(link, urlencode(re.findall(r'name="(\w+)"[^>]* value="(.*?)"', read(link))).encode())
        page = read(urljoin(link, path))
        assert text in page and "Log out" in page


def test_mongosh_shows_the_same(demo: RunningDemo, require_tool: Callable[[str], str]) -> None:
    mongosh = require_tool("mongosh")
    need_server()
    program, uri, option, _shown = demo.line("MongoDB")
    assert (program, option) == ("mongosh", "--eval")

    def evaluate(script: str) -> Any:
        done = subprocess.run(
            [
                mongosh,
                "--quiet",
                "--norc",
                uri,
                option,
                f"print(EJSON.stringify({script}, {{relaxed: true}}))",
            ],
            capture_output=True,
            text=True,
            timeout=60,
        )
        assert done.returncode == 0, done.stderr + done.stdout
        return json.loads(done.stdout)

    def rewards() -> dict[str, Any]:
        return {each["_id"]: each for each in evaluate("db.rewards.find().toArray()")}

    eventually(lambda: rewards().keys() == demo.balances().keys(), "the same followers in mongosh", 30)
    for each in rewards().values():
        assert each["amount"] == each["earned"] - each["penalties"] - each["claimed"] + each["adjusted"]
    intervals = evaluate("db.intervals.find({node: 'mill-lane-relay'}).sort({interval: 1}).toArray()")
    assert len(intervals) >= 2
    assert {"hit"} <= {each["outcome"] for each in intervals}
    for each in intervals:
        assert each["_id"] == {"interval": each["interval"], "node": "mill-lane-relay"}


def test_status_as_the_demo_tells_to_ask_for_it(demo: RunningDemo) -> None:
    done = subprocess.run(
        [*demo.line("status"), "--json"], cwd=ROOT, capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0, done.stderr
    report = json.loads(done.stdout)
    assert report["healthy"] is True
    assert [node["reachable"] for node in report["nodes"]] == [True] * 3


def test_it_goes_on_when_the_leader_is_killed(demo: RunningDemo) -> None:
    leader = int(demo.ask("RAFT", "LEADER")[0])
    [pid] = [pid for pid, command in demo.processes().items() if f"super_node.py --id {leader} " in command]
    eventually(lambda: "mill-lane-relay" in demo.balances(), "a follower that has joined", 30)
    before = demo.info("mill-lane-relay")["earned"]
    told = len(demo.output())
    os.kill(pid, signal.SIGKILL)
    eventually(
        lambda: f"node-{leader} exited (killed by SIGKILL)" in demo.output(), "the demo's word of it", 20
    )

    next_leader = re.compile(r"node \d is the leader, term")
    eventually(lambda: next_leader.search(demo.output(), told), "the next leader in the demo's output", 20)
    eventually(lambda: demo.info("mill-lane-relay")["earned"] >= before + 20, "further rewards", 20)
    before = demo.info("town-hall-gateway")["earned"]
    eventually(lambda: demo.info("town-hall-gateway")["earned"] > before, "a service that two nodes pay", 20)
    assert demo.process.poll() is None

    (advice,) = re.findall(r"to start it again: (.*)", demo.output())
    subprocess.run(advice, shell=True, check=True)
    member = plan_members(3, demo.ports)[leader - 1]
    eventually(lambda: ask_node(member, OPEN).problem is None, "the node that was killed", 30)


def test_a_secure_demo_in_a_terminal(
    tmp_path: Path, require_tool: Callable[[str], str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its lines work as they are printed, and show that a follower may speak for itself alone."""
    require_tool("redis-cli")
    monkeypatch.setenv("TTY_COMPATIBLE", "1")  # rich takes the file for a terminal
    monkeypatch.setenv("TERM", "xterm")
    with started(tmp_path, "--secure", "--followers", "2") as demo:
        monkeypatch.undo()

        def type_in(title: str) -> str:
            done = subprocess.run(demo.line(title), cwd=ROOT, capture_output=True, text=True, timeout=30)
            return done.stdout + done.stderr

        eventually(lambda: "mill-lane-relay" in type_in("points"), "the balances, for an admin", 30)
        eventually(lambda: "misses_in_row" in type_in("one service"), "a follower that sees itself", 30)
        assert "NOPERM" in type_in("not allowed")
        assert "leader: node" in type_in("status")
        assert [link[:6] for link in demo.links()] == ["https:"] * 3
        with (tmp_path / "demo" / "fleet.csv").open("a") as file:
            file.write(f"mine,http://127.0.0.1:{demo.ports + 200}/\n")
        assert "mine" in type_in("the fleet")
        eventually(lambda: re.search(r"mine\n[1-9]", type_in("points")), "points for one's own service", 30)
        below = re.compile(rf"Boathouse hotspot: .*https://127.0.0.1:{demo.ports + 201}/", re.DOTALL)
        eventually(lambda: below.search(demo.output()), "the dashboard's address below the news", 30)


def test_a_kept_demo_has_its_changes_and_new_links(tmp_path: Path) -> None:
    with started(tmp_path, "--keep", "--followers", "0") as demo:  # with nothing to keep yet
        links = demo.links()
        demo.ask("REQUEST", "ACCEPT", "town-hall-mast", "our fault")
        demo.ask("LOGIN", "REVOKE", "treasurer")
    with started(tmp_path, "--keep", "--followers", "0") as demo:
        assert json.loads(demo.ask("REQUEST", "LIST", "0", "OPEN"))["requests"] == []
        assert len({*links, *demo.links()}) == 5
        assert "no link: the access of treasurer was revoked" in demo.output()


def test_news_tell_the_time_of_day() -> None:
    shown = readable_news("banned flaky-01 until 1795314567167 misses")
    assert shown.startswith("banned flaky-01 until ")
    assert "1795314567167" not in shown
    assert readable_news("joined mill-lane-relay") == "joined mill-lane-relay"
