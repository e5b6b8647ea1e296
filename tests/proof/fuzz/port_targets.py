"""Target: the client port of a real node, which this process starts on 127.0.0.1."""

from __future__ import annotations

import contextlib
import socket
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import hiredis

from super_node.commands import COMMANDS
from tests.proof.fuzz import samples
from tests.proof.fuzz.client_targets import LIMIT, request
from tests.proof.fuzz.target import FuzzFailure, Target, check
from tests.support.asking import connect, pack, read_replies
from tests.support.cluster import Cluster
from tests.support.waiting import eventually

APP, ADMIN = "a-secret-of-some-length", "what-no-input-ever-says"
# Nobody may add a member: the node would dial whatever host an input names.
USERS = f"""user default off
user app on >{APP} ~a +get +multi +exec +hello +client|list
user admin on >{ADMIN} ~* &* +@all -raft|add
"""
LOGIN = ("AUTH", "admin", ADMIN)
HIDDEN = b"not for app"


class Node:
    """A cluster of one with USERS."""

    cluster: Cluster

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        with tempfile.TemporaryDirectory(prefix="fuzz-") as directory:
            users = Path(directory, "users.acl")
            users.write_text(USERS)
            self.cluster = Cluster(
                Path(directory), 1, limits={"max_request_bytes": LIMIT}, security={"users_file": str(users)}
            )
            try:
                self.cluster.start()
                eventually(lambda: self.ask(("SET", "a", 1)) == [b"OK"], "a first write")
                yield
            finally:
                self.cluster.stop()

    def ask(self, *commands: tuple[str | int, ...]) -> list[Any]:
        """The replies that the admin gets."""
        with connect(self.cluster.client_ports[1]) as sock:
            sock.sendall(pack(LOGIN, *commands))
            return read_replies(sock, 1 + len(commands))[1:]

    def talk(self, data: bytes) -> None:
        """Bytes of the admin, if the first is odd, or of anybody. Sound RESP comes back, and the node
        neither hangs nor logs a fault. Who is not the admin changes no key, and reads none but `a`."""
        as_admin, stream = data[:1] and data[0] & 1, data[1:]
        if as_admin:
            self._answers(pack(LOGIN) + stream)
            check(self.ask(("PING",)) == [b"PONG"], "the next client is not served")
        else:
            self.ask(("FLUSHALL",), ("MSET", "a", 1, "b", HIDDEN.decode()))
            check(HIDDEN not in self._answers(stream), "a read went past the rights")
            kept = self.ask(("DBSIZE",), ("MGET", "a", "b"))
            check(kept == [2, [b"1", HIDDEN]], f"a write went past the rights: {kept}")
        check(not self.cluster.troubles(), f"the node logs {self.cluster.troubles()}")

    def _answers(self, stream: bytes) -> bytes:
        """All that the node says to this until it closes the connection. TimeoutError if it does not."""
        said = b""
        with connect(self.cluster.client_ports[1], 30) as sock, contextlib.suppress(ConnectionError):
            sock.sendall(stream)
            with contextlib.suppress(OSError):  # the node has closed already
                sock.shutdown(socket.SHUT_WR)
            while more := sock.recv(1 << 16):
                said += more
        reader = hiredis.Reader(protocolError=FuzzFailure)
        reader.feed(said)
        while reader.gets() is not False:
            pass
        return said


def _admin_seeds() -> Iterator[bytes]:
    for first in range(0, len(samples.COMMAND_LINES), 6):
        yield b"".join(map(request, samples.COMMAND_LINES[first : first + 6]))
    lines = [
        [*name.split(), b"a", b"1"][: max(len(name.split()), abs(spec.arity))]
        for name, spec in COMMANDS.items()
    ]
    for first in range(0, len(lines), 8):
        yield b"".join(map(request, lines[first : first + 8]))
        yield b"HELLO 3\r\n" + b"".join(map(request, lines[first : first + 8]))
    yield b"MULTI\r\nSET a 1\r\nGET a\r\nTIME\r\nEXEC\r\nWATCH a\r\nMULTI\r\nINCR a\r\nEXEC\r\n"
    yield b"SUBSCRIBE turns\r\nPING\r\nGET a\r\nPSUBSCRIBE r*\r\nUNSUBSCRIBE\r\nPUNSUBSCRIBE\r\nGET a\r\n"
    yield b"HELLO 3 SETNAME c\r\nCLIENT LIST\r\nCLIENT SETNAME x\r\nINFO\r\nRESET\r\nQUIT\r\n"


def _app_seeds() -> Iterator[bytes]:
    secret = APP.encode()
    for login in (b"AUTH app " + secret, b"HELLO 3 AUTH app %b SETNAME x" % secret, b"AUTH " + secret):
        for said in (b"GET a", b"GET b", b"RESET\r\nGET a", b"CLIENT LIST", b"SET a 2", b"ONCE s 1 GET b"):
            yield request(login.split()) + said + b"\r\n"
        yield request(login.split()) * 3 + b"MULTI\r\nGET a\r\nGET b\r\nEXEC\r\nMULTI\r\nGET a\r\nEXEC\r\n"


def _seeds() -> list[bytes]:
    return [b"\1" + each for each in _admin_seeds()] + [b"\0" + each for each in _app_seeds()]


_node = Node()
TARGETS = (Target("client-port", _node.talk, (), _seeds, max_bytes=2048, around=_node.running),)
