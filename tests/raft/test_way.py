"""architecture.md tells the way of a SET by the names of the functions. A traced SET has to go that
way."""

from __future__ import annotations

import re
import socket
import threading
import time
from collections import defaultdict
from pathlib import Path
from types import FrameType

import pytest

from raft import node
from raft.worker import startup
from tests.support.asking import pack
from tests.support.nodes import Nodes

ROOT = Path(__file__).resolve().parents[2]
IN_C = {
    "runtime/sockets.py": ("_send", "_receive", "_receive_bytes"),
    "clients/resp.py": ("split_commands", "encoded"),
}
Way = list[str]  # names of functions, in the order in which they are first entered


def told(heading: str) -> tuple[int, Way]:
    """How many functions a section counts, and those that it names."""
    text = (ROOT / "docs/internals/architecture.md").read_text().split(f"### {heading}: ")[1].split("\n#")[0]
    return int(text.split()[0]), re.findall(r"`([\w.]+)(?<!\.py)`", text)


def is_step(file: str, name: str, frame: FrameType) -> bool:
    """Not constructors, properties and comprehensions, nor what is C in the installed program."""
    short = frame.f_code.co_name
    owner = type(frame.f_locals["self"]) if "self" in frame.f_locals else None
    if short == "__init__" or "<" in name or isinstance(getattr(owner, short, None), property):
        return False
    return not file.startswith((".venv", "tests")) and name not in IN_C.get(file, ())


class Tracer:
    """turns: by thread, the calls from each wait of a worker to its next."""

    def __init__(self) -> None:
        self.turns: dict[int, list[Way]] = defaultdict(lambda: [[]])

    def note(self, frame: FrameType, event: str, _argument: object) -> None:
        path, name = frame.f_code.co_filename, frame.f_code.co_qualname
        if event == "call" and path.startswith(str(ROOT)):
            file, turns = path[len(str(ROOT)) + 1 :], self.turns[threading.get_ident()]
            if name == "RaftNode.wait_s":
                turns.append([])
            if is_step(file, name, frame):
                turns[-1].append(name)

    def ways(self) -> list[Way]:
        """Of each turn that has written the log, up to the turn that has carried out a SET."""
        found = []
        for turns in list(self.turns.values()):
            way: Way = []
            for turn in turns[:-1]:
                way = turn if "LogStore.append" in turn else way + turn
                if "set_value" in turn:
                    found.append(list(dict.fromkeys(way)))
        return found


def test_a_set_goes_the_way_that_the_manual_tells(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The usual SET: one that meets no housekeeping and no heartbeat, however slow this machine is."""
    monkeypatch.setattr(node, "HOUSEKEEPING_MS", 100.0)
    monkeypatch.setattr(startup, "LEAVE_OUT_MS", 100.0)
    tracer, nodes = Tracer(), Nodes(tmp_path, rewards={"interval_ms": 60_000})
    leader, follower = told("On the leader"), told("On a follower")

    def traced() -> list[tuple[int, Way]]:
        """The manual names of a follower's functions those that the leader does not pass."""
        return [
            (len(way), way if "Request.answer" in way else [name for name in way if name not in leader[1]])
            for way in tracer.ways()
        ]

    threading.setprofile(tracer.note)
    try:
        nodes.start()
        threading.setprofile(None)
        deadline = time.monotonic() + 20
        with socket.create_connection(("127.0.0.1", nodes.leader().member.client_port), timeout=10) as client:
            while not (leader in traced() and follower in traced()) and time.monotonic() < deadline:
                for _ in range(10):
                    client.sendall(pack(("SET", "a", "1")))
                    client.recv(1000)
    finally:
        threading.setprofile(None)
        nodes.stop()
    for way in (leader, follower):
        assert way == min(traced(), key=lambda each: (len(set(each[1]) ^ set(way[1])), each != way))
