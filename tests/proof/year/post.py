"""A mail server on loopback, and the control of the notifier that sends to it (notifier_program.py)."""

from __future__ import annotations

import socket
from contextlib import ExitStack
from pathlib import Path

from tests.proof.year.node import PATIENCE_S, Node, RunError
from tests.support.inboxes import Got, MailServer, inbox


class Post:
    """Keeps a copy of every mail in mails.txt."""

    def __init__(self, directory: Path) -> None:
        self._stack = ExitStack()
        self._inbox = self._stack.enter_context(inbox(MailServer))
        self._inbox.password = "stamp"
        self.url = self._inbox.url("stamp")
        self.socket = str(directory / "post")
        self._copies = directory / "mails.txt"
        self._listener = self._stack.enter_context(socket.create_server(self.socket, family=socket.AF_UNIX))
        self._listener.settimeout(PATIENCE_S)
        self._notifiers: dict[int, socket.socket] = {}  # by the node's process

    def deliver(self, node: Node) -> list[Got]:
        """Let the node make any backup and send any mail that is due. Return the new mails."""
        node.order(backup=True)
        try:
            if node.pid not in self._notifiers:
                self._notifiers[node.pid] = self._stack.enter_context(self._listener.accept()[0])
            notifier = self._notifiers[node.pid]
            notifier.settimeout(PATIENCE_S)
            notifier.sendall(b"%d\n" % node.hour)
            if not notifier.recv(1):
                raise RunError("the notifier has exited: see the node's log")
        except OSError as error:
            raise RunError(f"the notifier does not reply: {error}") from error
        mails, self._inbox.got = self._inbox.got, []
        with self._copies.open("a") as copies:
            copies.writelines(f"=== {node.hour} {it.to}: {it.title}\n{it.body}\n" for it in mails)
        return mails

    def close(self) -> None:
        self._stack.close()
