"""The programs in examples/ run as they are, with the library's wheel. test_guide.py runs the job queue."""

from __future__ import annotations

import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from uuid import uuid4

import pytest
import requests

from tests.manual.guide import EXAMPLES, Terminals, library_example, save_files
from tests.proof.release.environment import Environment, built_library
from tests.support.ports import free_port
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

MISTAKES = """
from jobs import Add, Jobs
from super_raft import RaftClient, RaftNode

RaftClient(machine=Jobs).propose("a text")
RaftNode(1, machine=Jobs()).watch(Add("a command"), seen=0)
text: str = RaftClient(machine=Jobs).query(None).result()
"""


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Environment:
    new = Environment(tmp_path_factory.mktemp("examples"))
    new.install(built_library("*.whl"), "fastapi", "uvicorn")
    return new


def terminals_for(example: str, installed: Environment, folder: Path) -> Terminals:
    save_files(folder, example=example)
    return Terminals(folder, str(installed.prefix / "bin/python"), installed.variables)


def test_mypy_accepts_the_examples_and_checks_the_calls_with_the_wheel(installed: Environment) -> None:
    (installed.folder / "mistakes.py").write_text(MISTAKES)
    (installed.folder / "readme.py").write_text(library_example())
    programs = [str(path) for path in EXAMPLES.glob("*/*.py")]
    assert len(programs) == 3
    mypy = (
        sys.executable,
        "-m",
        "mypy",
        "--strict",
        "--python-executable",
        str(installed.prefix / "bin/python"),
    )
    checked = installed.run(*mypy, *programs, "readme.py", "mistakes.py")

    places = [line.partition(": error: ")[0] for line in checked.stdout.splitlines() if ": error: " in line]
    assert places == ["mistakes.py:5", "mistakes.py:6", "mistakes.py:7"], checked.stdout + checked.stderr


def test_four_web_workers_book_each_room_once_with_the_wheel(installed: Environment, tmp_path: Path) -> None:
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    nights = [f"2030-05-{day:02}" for day in range(1, 31)]

    def book(night: str) -> requests.Response:
        booking = {"id": str(uuid4()), "room": "double", "night": night, "guest": "Ada"}
        return requests.post(f"{url}/bookings", json=booking, timeout=60)

    with terminals_for("booking", installed, tmp_path) as terminals:
        nodes = {node_id: terminals.serve("booking:Hotel", node_id) for node_id in (1, 2, 3)}
        terminals.start("web", "-m", "uvicorn", "booking:app", "--workers", "4", "--port", str(port))
        leader_id = terminals.wait_for_leader("super_raft")
        eventually(lambda: requests.get(f"{url}/free-rooms/{nights[0]}", timeout=60).ok, "a web worker")

        with ThreadPoolExecutor(8) as browsers:
            attempts = [browsers.submit(book, night) for night in nights for _ in range(4)]
            attempts[10].result()
            nodes[leader_id].kill()
        responses = [attempt.result() for attempt in attempts]

        assert sorted(response.status_code for response in responses) == [200] * 30 + [409] * 90
        assert {response.json()["price"] for response in responses if response.ok} == {"119.50"}
        assert requests.get(f"{url}/free-rooms/{nights[-1]}", timeout=60).json() == ["single"]


def test_the_lock_and_its_watcher_survive_the_leader_with_the_wheel(
    installed: Environment, tmp_path: Path
) -> None:
    with terminals_for("lock", installed, tmp_path) as terminals:
        nodes = {node_id: terminals.start("node", "lock.py", "node", str(node_id)) for node_id in (1, 2, 3)}
        leader_id = terminals.wait_for_leader("super_raft")
        terminals.start("follow", "lock.py", "follow")
        assert terminals.output("lock.py", "take", "a", "600") == "1"
        eventually(lambda: terminals.printed("follow"), "the first configuration")

        nodes[leader_id].kill()
        assert "HeldError: a holds the lock" in terminals.run("lock.py", "take", "b", "600").stderr
        terminals.output("lock.py", "release", "a")
        assert terminals.output("lock.py", "take", "b", "0") == "2"
        assert terminals.output("lock.py", "take", "a", "600") == "3"  # the time of b is over

        terminals.output("lock.py", "set", "color", "green")
        eventually(lambda: terminals.printed("follow") == ["{}", "{'color': 'green'}"], "the change")
