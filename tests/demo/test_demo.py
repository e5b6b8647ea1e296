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
from decimal import Decimal
from pathlib import Path
from typing import Any
from urllib.request import urlopen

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
pytestmark = [pytest.mark.process, pytest.mark.proof]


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

    def line(self, title: str) -> list[str]:
        """The words of a line to copy, which begins with title."""
        found = re.search(rf"^[│ ]*{re.escape(title)} +(.*?)[│ ]*$", self.output(), re.MULTILINE)
        assert found, f"no line {title!r} in the output:\n{self.output()}"
        return shlex.split(found[1], comments=True)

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
            lambda: "Ctrl-C" in running.output() or running.process.poll() is not None,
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


def test_balances_grow_and_shrink(demo: RunningDemo) -> None:
    expected = {"node-1", "node-2", "node-3", "flaky-01", "reliable-01", "spammer-01"}
    eventually(lambda: expected <= demo.balances().keys(), "members and followers in REWARD TOP", 30)
    before = demo.balances()

    def moved() -> bool:
        now = demo.balances()
        changes = {name: now[name] - before[name] for name in before}
        return any(change >= 20 for change in changes.values()) and any(c < 0 for c in changes.values())

    eventually(moved, "balances that grew and balances that shrank", 30)
    assert {name for name in demo.balances() if name.startswith("reliable")} == {
        f"reliable-{number:02}" for number in range(1, 5)
    }


def test_somebody_is_banned_and_the_wrong_version_refused(demo: RunningDemo) -> None:
    eventually(lambda: re.search(r"banned flaky-01 until \S+ misses", demo.output()), "a ban for misses", 30)
    eventually(lambda: re.search(r"banned spammer-\d+ until \S+ spam", demo.output()), "a ban for spam", 30)
    followers_log = demo.directory / "demo" / "logs" / "followers.log"
    eventually(lambda: "outdated-01: not admitted: VERSION" in followers_log.read_text(), "the refusal", 30)
    with pytest.raises(redis.ResponseError, match=r"^NOFOLLOWER"):
        demo.info("outdated-01")
    assert all(demo.info(f"reliable-{number:02}")["state"] == "active" for number in range(1, 5))


def test_it_shows_the_rules_at_work(demo: RunningDemo) -> None:
    for told in (
        r"warned \S+: misses \d of 4",
        r"excused interval \d+: \d+ of \d+ missed it",
        r"adjusted flaky-01 by 25: its switch was down",
        r"(payout \S+: [1-9]\d* points to \d+ followers)\n(.*\n)*.*\1",  # twice the same
    ):
        eventually(lambda told=told: re.search(told, demo.output()), told, 60)
    assert not re.search(r"warned \S+: banned", demo.output())  # which "banned …" has told already


def test_web_services_are_judged_by_the_majority(demo: RunningDemo) -> None:
    eventually(lambda: "/f/mine" in demo.output(), "the lines about the services", 30)
    for name, told in {
        "web-healthy": r"paid \+30 \(.*200 in",
        "web-bad-link": r"paid \+10 \(.*200 in",
        "web-one-place": r"missed -5 \(.*2 and 3: connection closed without an HTTP response",
        "web-slow": r"missed -5 \(.*(too slowly|but no answer)",
        "web-broken": r"missed -5 \(.*wrong status 500",
        "web-away": r"excused \(maintenance: a new disk",
    }.items():
        shown = re.compile(rf"{name}(\n +| now: ){told}")
        eventually(lambda shown=shown: shown.search(demo.output()), shown.pattern, 40)
        link = demo.line(name)[-1]
        with urlopen(link, timeout=10) as page:
            assert link.endswith(f"/f/{name}") and page.status == 200
    why = "node 2: connection closed without an HTTP response; 1 and 3: 200 in"
    eventually(lambda: demo.info("web-bad-link")["why"].startswith(why), "one node outvoted", 30)
    eventually(lambda: "banned web-broken" in demo.output(), "the ban of a service", 30)
    away = demo.info("web-away")
    assert (away["earned"], away["state"]) == (0, "active")


def test_it_shows_each_owner_with_its_pay_so_far(demo: RunningDemo) -> None:
    eventually(lambda: "/o/carla-rossi" in demo.output(), "the pay so far", 30)
    owners = re.findall(r"(\w+ \w+) +([0-9.]+) EUR +(http\S+)", demo.output())
    assert [name for name, _, _ in owners] == ["Ann Meyer", "Bob Novak", "Carla Rossi"]
    assert 0 < sum(Decimal(amount) for _, amount, _ in owners) <= 150
    with urlopen(owners[0][2], timeout=10) as page:
        assert page.status == 200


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
    intervals = evaluate("db.intervals.find({node: 'reliable-01'}).sort({interval: 1}).toArray()")
    assert len(intervals) >= 2
    assert {"hit"} <= {each["outcome"] for each in intervals}
    for each in intervals:
        assert each["_id"] == {"interval": each["interval"], "node": "reliable-01"}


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
    eventually(lambda: "reliable-01" in demo.balances(), "a follower that has joined", 30)
    before = demo.info("reliable-01")["earned"]
    told = len(demo.output())
    os.kill(pid, signal.SIGKILL)
    eventually(
        lambda: f"node-{leader} exited (killed by SIGKILL)" in demo.output(), "the demo's word of it", 20
    )

    next_leader = re.compile(r"node \d is the leader, term")
    eventually(lambda: next_leader.search(demo.output(), told), "the next leader in the demo's output", 20)
    eventually(lambda: demo.info("reliable-01")["earned"] >= before + 20, "further rewards", 20)
    before = demo.info("web-healthy")["earned"]
    eventually(lambda: demo.info("web-healthy")["earned"] > before, "a service that two nodes pay", 20)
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

        eventually(lambda: "reliable-01" in type_in("balances"), "the balances, for an admin", 30)
        eventually(lambda: "misses_in_row" in type_in("one follower"), "a follower that sees itself", 30)
        assert "NOPERM" in type_in("not allowed")
        assert "leader: node" in type_in("status")
        eventually(lambda: "/f/mine" in demo.output(), "the lines about the services", 30)
        offered = re.search(r"echo mine.*\n.* fleet apply .*", demo.output())
        assert offered
        script = offered[0].replace(":8000/", f":{demo.ports + 200}/")
        subprocess.run(["sh", "-ec", script], cwd=ROOT, check=True, timeout=30)
        eventually(lambda: re.search(r"mine\n[1-9]", type_in("balances")), "points for one's own service", 30)
        below = re.compile(rf"warned .*https://127.0.0.1:{demo.ports + 201}/", re.DOTALL)
        eventually(lambda: below.search(demo.output()), "the dashboard's address below the news", 30)


def test_news_tell_the_time_of_day() -> None:
    shown = readable_news("banned flaky-01 until 1795314567167 misses")
    assert shown.startswith("banned flaky-01 until ")
    assert "1795314567167" not in shown
    assert readable_news("joined reliable-01") == "joined reliable-01"
