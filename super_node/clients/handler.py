"""The client-handler thread: what a client may make as long as it likes, and the worker must not wait for.

It carries out the commands about a connection or this node (HELLO, AUTH, INFO, CLIENT LIST, SUBSCRIBE …), and
sends published messages to their subscribers. It owns the subscriptions. The worker gives it a connection
with the batch under way; Connection.deliver gives it back.

Commands and the program's own messages come first. Clients' messages, from this node's publishers and from
other nodes, get a short time in each round; whoever publishes faster than that waits.
"""

from __future__ import annotations

import logging
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from super_node.clients.connection import MAX_ANSWER_BYTES, Connection, LocalCommands, Raw, ServerState
from super_node.clients.resp import encode_reply
from super_node.clients.transactions import AskWorker
from super_node.commands import Arguments, Command, Error, Reach, RefusedError, Reply

log = logging.getLogger(__name__)

MAX_NEWS = 100_000  # of the program's own messages that wait for this thread
_NEWS_S = 0.005  # how long it delivers them before commands come between
_MESSAGES_S = 0.0005  # the same for the other nodes' messages, and again for this node's publishers
_PAUSE_S = 0.0001  # then; else the worker waits 5 ms for the interpreter's lock after each system call
_TOO_MUCH = encode_reply(Error("ERR not carried out: the answers before it are too large"), 2)


class Handler:
    """run() is the body of the thread. Any thread may give it something to do, or end it."""

    def __init__(self, server: ServerState) -> None:
        self._server = server
        self._jobs: deque[Callable[[], None]] = deque()  # a connection has one at most, and its last
        self._news: deque[tuple[bytes, bytes]] = deque(maxlen=MAX_NEWS + 1)  # channel, payload
        self._publishers: deque[_Batch] = deque()  # whose next command publishes; they take turns
        self._mailbox = server.backend.mailbox
        self._work = self._mailbox.work
        self._ends = False

    def finish(self, connection: Connection, answers: list[bytes], local: LocalCommands) -> None:
        """Carries out these commands, puts each answer in its place among `answers`, and delivers all."""
        self._post(partial(self._finish, _Batch(connection, answers, local)))

    def unsubscribe(self, connection: Connection) -> None:
        """Ends the subscriptions of a connection that is about to end, those under way too."""
        if connection.busy or connection.subscribed:
            self._post(partial(self._server.subscriptions.remove, connection))

    def publish(self, channel: str, payload: str) -> None:
        """Sends one of the program's own messages to every subscriber of the channel on this node."""
        name = channel.encode()
        if self._server.subscriptions.wants(name):  # hardly ever: a close publishes 10,000 outcomes
            self._news.append((name, payload.encode()))
            self._work.set()

    def end(self) -> None:
        """Lets run() return."""
        self._ends = True
        self._work.set()

    def run(self) -> None:
        while not self._ends:
            self._work.wait()
            self._work.clear()
            self.work()

    def work(self) -> None:
        """Does the jobs that wait, then delivers messages for a while."""
        for _ in range(len(self._jobs)):
            self._jobs.popleft()()
        if self._news:
            self._deliver_news()
        more_incoming = self._deliver_incoming()
        if self._serve_publishers() or more_incoming:
            self._work.set()
            time.sleep(_PAUSE_S)

    def _post(self, job: Callable[[], None]) -> None:
        self._jobs.append(job)
        self._work.set()

    def _finish(self, batch: _Batch) -> None:
        while batch.local and not batch.connection.closed:
            if batch.publishes:
                self._publishers.append(batch)
                return
            if batch.local[0][1][0].slow:
                thread = threading.Thread(target=self._aside, args=(batch,), name="clients-job", daemon=True)
                with suppress(RuntimeError):  # no thread can be had: then this one does it
                    thread.start()
                    return
            batch.step()
        batch.connection.deliver(batch.answers)

    def _aside(self, batch: _Batch) -> None:
        """The body of a thread for one slow command: only its own connection waits for that."""
        batch.step()
        self._post(partial(self._finish, batch))

    def _deliver_news(self) -> None:
        server = self._server
        if len(self._news) > MAX_NEWS:
            # Some are lost. A subscriber that is cut off knows it missed something; a silent gap would lie.
            self._news.clear()
            for connection in server.subscriptions.subscribers():
                connection.drop(f"more than {MAX_NEWS} messages wait to be published")
        until = time.monotonic() + _NEWS_S
        while self._news:
            server.meter.bytes_out += server.subscriptions.deliver(*self._news.popleft())[1]
            if time.monotonic() >= until:  # a client may have 10,000 patterns, a close as many messages
                self._work.set()
                return

    def _deliver_incoming(self) -> bool:
        """Delivers other nodes' messages for a while. Returns whether its time was too short."""
        server, incoming = self._server, self._mailbox.incoming
        until = time.monotonic() + _MESSAGES_S
        while incoming:
            if incoming[0].messages:
                server.meter.bytes_out += server.subscriptions.deliver(*incoming[0].messages.popleft())[1]
            if not incoming[0].messages:
                self._mailbox.delivered.append(incoming.popleft())
                server.poller.wake()
            if time.monotonic() >= until:
                return True
        return False

    def _serve_publishers(self) -> bool:
        """Publishes for a while, as far as the mailbox has room. Returns whether its time was too short."""
        until = time.monotonic() + _MESSAGES_S
        while self._publishers and not self._mailbox.full:
            batch = self._publishers.popleft()
            batch.step()
            self._finish(batch)
            if time.monotonic() >= until:
                return True
        return False


class _Batch:
    """local: what is still to be carried out, with the places of its answers. room: bytes left for those."""

    def __init__(self, connection: Connection, answers: list[bytes], local: LocalCommands) -> None:
        self.connection = connection
        self.answers = answers
        self.local = deque(local.items())
        self.room = MAX_ANSWER_BYTES

    @property
    def publishes(self) -> bool:
        """Whether the next command does."""
        return self.local[0][1][0].reach is Reach.MESSAGE

    def step(self) -> None:
        """Carries out the next command. An error ends this connection and no other."""
        place, (found, words) = self.local.popleft()
        try:
            answer = carry_out(self.connection, found, words) if self.room > 0 else _TOO_MUCH
            assert isinstance(answer, bytes)  # what asks the worker is quick, and never queued
        except Exception:
            log.exception("%r: closed after an error", self.connection)
            self.connection.drop("its command failed")
            self.local.clear()
        else:
            self.answers.insert(place, answer)
            self.room -= len(answer)


def carry_out(connection: Connection, found: Command, words: Arguments) -> bytes | AskWorker:
    """The encoded answer to a command about the connection, or what the worker has to be asked for it."""
    answer: Reply | Raw | AskWorker
    try:
        answer = found.function(connection, words)
    except RefusedError as refused:
        answer = refused.error
    if isinstance(answer, AskWorker):
        return answer
    return answer.encoded if isinstance(answer, Raw) else encode_reply(answer, connection.protocol)
