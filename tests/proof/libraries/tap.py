"""Stands between one library and one server, and notes the scripts and the errors that pass."""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Callable
from typing import Any

import hiredis

from super_node.machine.script_table import sha_of


class Tap:
    def __init__(self, server_port: int) -> None:
        self.scripts: dict[str, str | None] = {}  # by SHA-1; None if only that was sent
        self.errors: set[str] = set()
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"redis://127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, args=(server_port,), daemon=True).start()

    def close(self) -> None:
        """Refuse new connections."""
        hang_up(self._listener)

    def _accept(self, server_port: int) -> None:
        with self._listener, contextlib.suppress(OSError):
            while True:
                client = self._listener.accept()[0]
                try:
                    server = socket.create_connection(("127.0.0.1", server_port))
                except OSError:  # the server is dead, and from now on so is its tap
                    client.close()
                    return
                for way in (client, server, self._command), (server, client, self._reply):
                    threading.Thread(target=_pass_on, args=way, daemon=True).start()

    def _command(self, words: list[bytes]) -> None:
        name = words[0].upper()
        if name == b"EVALSHA":
            self.scripts.setdefault(words[1].decode(), None)
        elif name == b"EVAL" or (name == b"SCRIPT" and words[1].upper() == b"LOAD"):
            script = words[1 if name == b"EVAL" else 2]
            self.scripts[sha_of(script).decode()] = script.decode()

    def _reply(self, reply: Any) -> None:
        for each in reply if isinstance(reply, list) else [reply]:
            if isinstance(each, hiredis.ReplyError):
                self.errors.add(str(each))


def hang_up(sock: socket.socket) -> None:
    """Also wakes a thread that waits on it."""
    with contextlib.suppress(OSError):
        sock.shutdown(socket.SHUT_RDWR)


def _pass_on(source: socket.socket, sink: socket.socket, note: Callable[[Any], None]) -> None:
    reader = hiredis.Reader(notEnoughData=...)
    with source, contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(65536):
            reader.feed(data)
            while (message := reader.gets()) is not ...:
                note(message)
            sink.sendall(data)
    hang_up(sink)
