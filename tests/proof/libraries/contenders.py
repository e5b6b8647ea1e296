"""Clients of the libraries, driven from outside: each is a connection to uses.py or uses.js.

A program prints its port and its uses. On a connection it takes lines of JSON, `[call, argument, …]`, and
answers each with `{"result": …}` or `{"error": …}`. The first call, `begin`, makes the library's client.
"""

from __future__ import annotations

import contextlib
import json
import socket
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.proof.libraries import installed
from tests.proof.libraries.tap import hang_up

TTL_S = 5  # of a lock: longer than an election
LIMIT = 60  # hits in an hour
PATIENCE_S = 40


@dataclass(frozen=True)
class Use:
    kind: str
    package: str
    part: str
    library: str  # with its registry and version
    port: int  # of its program

    def __str__(self) -> str:
        return f"{self.library}, {self.kind} {self.part}".strip()


@contextlib.contextmanager
def offered(folder: Path) -> Iterator[list[Use]]:
    """Starts a program in each environment."""
    uses = []
    with contextlib.ExitStack() as stack:
        for environment, versions in installed.versions().items():
            text = Path(__file__).with_name("uses.js" if environment == "npm" else "uses.py").read_text()
            program = stack.enter_context(installed.started(environment, text, folder, TTL_S, LIMIT))
            hello = json.loads(program.stdout.readline())
            uses += [
                Use(kind, name, part, f"{name} {versions[name]} of {environment[:3]}", hello["port"])
                for kind, name, part in hello["uses"]
                if name in versions
            ]
        yield uses


class LibraryError(Exception):
    """A call has raised, or was not answered."""


class Contender:
    """One client of a library. doomed: its node is going to be killed."""

    def __init__(self, use: Use, url: str, key: str, doomed: bool = False) -> None:
        self.doomed = doomed
        self._socket = socket.create_connection(("127.0.0.1", use.port), PATIENCE_S)
        self._answers = self._socket.makefile()
        self._turn = threading.Lock()
        self.calls: list[str] = self("begin", use.kind, use.package, use.part, url, key)

    def __call__(self, call: str, *arguments: object) -> Any:
        try:
            with self._turn:
                self._socket.sendall(json.dumps([call, *arguments]).encode() + b"\n")
                answer = json.loads(self._answers.readline())
        except (OSError, ValueError) as error:
            raise LibraryError(f"{call} was not answered: {error!r}") from None
        if "error" in answer:
            raise LibraryError(f"{call} raised {answer['error']}")
        return answer["result"]

    def close(self) -> None:
        hang_up(self._socket)
        self._answers.close()
        self._socket.close()
