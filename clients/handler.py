"""A handler thread: serves many client connections through one epoll.

It reads, parses, answers what can be answered here and hands the rest to the backend: one batch a connection
at a time, as a Request. Answers are sent by whoever has the last of them (Connection.deliver); this thread
sends what it answered itself, pub/sub messages, and what a full socket left over.

epoll is edge-triggered: an event only sets Connection.waiting, and input is read when the connection is free.
"""

from __future__ import annotations

import logging
import select
import socket
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from clients.connection import (
    LARGE_ANSWERS,
    MAX_ANSWER_BYTES,
    STRANGER_S,
    STRANGER_WORD_BYTES,
    STRANGER_WORDS,
    Connection,
    InThread,
    LocalCommands,
    Raw,
    ServerState,
    Subscriptions,
)
from clients.request import BUSY, Request
from clients.resp import FastReader, RequestParser, array_items, encode_reply, encoded
from clients.transactions import AskWorker, queue_instead, refused, unfit, when_answered
from commands import (
    CONNECTION,
    LEADER,
    NODE,
    PLAIN,
    READ,
    WRITE,
    Command,
    Error,
    RefusedError,
    Reply,
    Words,
)
from security.users import permitted
from sockets import Buffer, Stream, WakeUp, receive_bytes

log = logging.getLogger(__name__)

READ_BYTES = 65536
MAX_BATCH_COMMANDS = 1024
_ROUNDS = 8  # reads or batches of one connection before others get their turn
_MAX_NEWS = 100_000  # published messages that wait for this thread
_NEWS_S = 0.005  # how long it delivers some in one turn
_DISCARD_S = 10.0  # how long a refused client may go on sending
_EVENTS = select.EPOLLIN | select.EPOLLOUT | select.EPOLLRDHUP | select.EPOLLET
_HANGUP = select.EPOLLRDHUP | select.EPOLLHUP | select.EPOLLERR
_TLS = 0x16  # begins whatever is TLS, and no command
_TOO_MUCH = Error("ERR not carried out: the answers before it are too large")

OnFatal = Callable[[str, BaseException], None]
_News = tuple[bytes, bytes]  # channel, payload


class _Plan:
    """What becomes of one connection's backlog: answers, and what the worker is to answer.

    muted: RESP2 and subscribed. plain: the commands that need no closer look now, as in User.plain. writes:
    how many operations write, but for plain ones. asked: see clients.transactions.when_answered. in_thread:
    what gives the last answer.
    """

    __slots__ = ("answers", "asked", "in_thread", "muted", "operations", "plain", "writes")

    def __init__(self, connection: Connection) -> None:
        self.answers: list[bytes | None] = []
        self.operations: list[tuple[int, Words]] = []
        self.writes = 0
        self.muted = connection.protocol == 2 and connection.subscribed
        self.asked: list[tuple[int, AskWorker]] = []
        self.in_thread: InThread | None = None
        self.look_at(connection)

    def look_at(self, connection: Connection) -> None:
        """Notes which commands are plain: another user has others, and in MULTI there are none."""
        self.plain = {} if self.muted or connection.queue is not None else connection.user.plain

    def ask(self, words: Words, writes: bool) -> None:
        """One more operation for the worker."""
        self.operations.append((len(self.answers), words))
        self.answers.append(None)
        self.writes += writes


class _Exec:
    """An EXEC that the handler completes. local: what it has yet to carry out. answers: of the batch, which
    ends with EXEC. items: of EXEC's answer. room: bytes left for further items."""

    __slots__ = ("answers", "items", "local", "room")

    def __init__(self, local: LocalCommands, answers: list[bytes]) -> None:
        self.local = deque(local.items())
        self.answers = answers
        self.items = array_items(answers[-1])
        self.room = MAX_ANSWER_BYTES

    def answer(self, data: bytes) -> None:
        """Answers the first of `local`."""
        self.items.insert(self.local.popleft()[0], data)
        self.room -= len(data)


class Handler:
    """One thread and its connections. Public methods may be called by any thread."""

    def __init__(self, name: str, server: ServerState, on_fatal: OnFatal) -> None:
        """on_fatal(thread name, exception) is called if the thread's loop itself fails: a bug."""
        self.subscriptions = Subscriptions()
        self.server = server
        self._on_fatal = on_fatal
        self._connections: dict[int, Connection] = {}  # by file descriptor
        self._fast = FastReader()
        self._buffer = Buffer(READ_BYTES)
        self._refused: set[Connection] = set()  # what they still send is dropped
        # When to close them, and those who have not logged in: time.monotonic().
        self._until: dict[Connection, float] = {}
        self._inbox: deque[Connection] = deque()  # new, or to be looked at
        self._news: deque[_News] = deque(maxlen=_MAX_NEWS + 1)
        self._signalled = False
        self._stop_at: float | None = None  # time.monotonic()
        self._stopping = False  # the thread itself has begun to stop
        self._epoll = select.epoll()
        self._wake_up = WakeUp()
        self._epoll.register(self._wake_up.fd, select.EPOLLIN)
        self._own_thread = threading.Thread(target=self._run, name=name, daemon=True)

    def start(self) -> None:
        """Starts the thread."""
        self._own_thread.start()

    def stop(self, deadline: float) -> None:
        """Tells the thread to finish what is under way and to end, at the latest when time.monotonic() is
        `deadline`."""
        self._stop_at = deadline
        self._wake()

    def join(self, timeout_s: float) -> bool:
        """Waits for the thread; False if it still runs."""
        if self._own_thread.ident is not None:
            self._own_thread.join(timeout_s)
        return not self._own_thread.is_alive()

    def adopt(self, sock: Stream, address: str, number: int) -> None:
        """Makes a connected socket one of this thread's clients."""
        parser = RequestParser(self.server.settings.limits.max_request_bytes, self._fast)
        connection = Connection(sock, address, number, self, parser)
        self.server.connections[number] = connection
        self.poke(connection)

    def poke(self, connection: Connection) -> None:
        """Lets the thread look at this connection soon."""
        self._inbox.append(connection)
        self._wake()

    def publish(self, channel: bytes, payload: bytes) -> None:
        """Hands a message to this thread's subscribers."""
        self._news.append((channel, payload))
        self._wake()

    def _wake(self) -> None:
        # Append first, then look at the flag; the thread clears the flag first and then empties its queues.
        if not self._signalled:
            self._signalled = True
            self._wake_up.signal()

    # Everything below runs on the thread itself.

    def _run(self) -> None:
        try:
            while not self._finished():
                self._turn()
        except BaseException as error:
            log.exception("thread %s failed", self._own_thread.name)
            self._on_fatal(self._own_thread.name, error)
        finally:
            for connection in tuple(self._connections.values()):
                self._close(connection)
            self._epoll.close()

    def _turn(self) -> None:
        """Waits for events and handles all that there are."""
        timeout = -1.0 if self._stop_at is None else max(0.0, self._stop_at - time.monotonic())
        if self._until:
            timeout = self._end_late(timeout)
        if self._news:  # left over by the last turn
            timeout = 0.0
        for fd, events in self._epoll.poll(timeout):
            if fd == self._wake_up.fd:
                self._wake_up.clear()
                self._signalled = False
                continue
            connection = self._connections.get(fd)
            if connection is not None:
                connection.waiting = True
                if events & _HANGUP:
                    connection.hangup = True
                self._look_at(connection)
        for _ in range(len(self._inbox)):
            self._look_at(self._inbox.popleft())
        if self._news:
            self._deliver_news()

    def _end_late(self, timeout: float) -> float:
        """Closes the refused, and those who have not logged in, whose time is over. Returns how long to wait
        for events, at most `timeout` (-1: for ever)."""
        now = time.monotonic()
        while self._until:
            connection, until = next(iter(self._until.items()))  # in the order of their times
            if until > now:
                return until - now if timeout < 0 else min(timeout, until - now)
            del self._until[connection]
            if connection in self._refused or not connection.user.logged_in:
                self._close(connection)
        return timeout

    def _close_in(self, connection: Connection, seconds: float) -> None:
        """seconds: the same for all, so that the first in `_until` is the first to be closed."""
        self._until.pop(connection, None)
        self._until[connection] = time.monotonic() + seconds

    def _look_at(self, connection: Connection) -> None:
        """Whatever goes wrong with one connection ends that connection, and no other."""
        try:
            if connection.closed:
                return
            if not connection.registered:
                self._register(connection)
            if connection.output_bytes:
                connection.flush()
            if connection.user.revoked and not connection.closing:
                log.warning(
                    "%r: closed: the rights of user %s have changed", connection, connection.user.name
                )
                self.subscriptions.remove(connection)
                connection.closing = connection.waiting = True  # waiting: so that deliver() pokes
                self._close_in(connection, STRANGER_S)  # should it not read its last answers
            if (resume := connection.resume) is not None:
                connection.resume = None
                resume()
            if connection.unfinished is not None:
                self._finish_exec(connection, *connection.unfinished)
            if connection.waiting and not self._stopping and connection.idle:
                self._serve_single(connection)
            else:
                self._process(connection)
        except Exception:
            log.exception("%r: closed after an error in its handler", connection)
            self._close(connection)

    def _register(self, connection: Connection) -> None:
        fd = connection.sock.fileno()
        self._connections[fd] = connection
        connection.registered = True
        connection.waiting = True
        if not connection.user.logged_in:
            self._close_in(connection, STRANGER_S)
        self._epoll.register(fd, _EVENTS)

    def _process(self, connection: Connection) -> None:
        """Serves a connection until it has a batch under way, or no more input."""
        rounds = 0
        while connection.failure is None and not connection.busy and not connection.output_bytes:
            if connection.closing or self._stopping:
                self._close(connection)
                return
            if not connection.backlog:
                connection.backlog = _take_batch(connection)
            if connection.backlog:
                self._execute(connection)
            elif connection.parser.error is not None and connection not in self._refused:
                self._refuse(connection)
            elif not self._read(connection):
                return
            rounds += 1
            if rounds == _ROUNDS:
                self.poke(connection)
                return
        if connection.failure is not None:
            self.server.warn("dropped", connection.address, f"dropped: {connection.failure}")
            self._close(connection)

    def _serve_single(self, connection: Connection) -> None:
        """Reads once. One plain command goes the short way, all else the long one."""
        data = self._receive(connection)
        if data and not submit_single(connection, data, self.server):
            connection.parser.feed(data)
            self._process(connection)

    def _refuse(self, connection: Connection) -> None:
        """Tells a client what is wrong with its input. The parser drops what still comes, until the client
        closes or _DISCARD_S are over: closed at once, it would see a broken pipe instead of the reason."""
        self._refused.add(connection)
        self._close_in(connection, _DISCARD_S)
        self.subscriptions.remove(connection)
        connection.send(encode_reply(Error(f"ERR {connection.parser.error}"), connection.protocol))

    def _read(self, connection: Connection) -> bool:
        """Reads once. False when nothing was there (or the connection is closed now)."""
        if connection in self._refused:  # it has its last answer: _process waits for that
            with suppress(OSError):
                connection.sock.shutdown(socket.SHUT_WR)
        if not connection.waiting:
            return False
        data = self._receive(connection)
        if data:
            connection.parser.feed(data)
        return bool(data)

    def _receive(self, connection: Connection) -> bytes:
        """What one read gives; nothing if nothing was there or the connection is closed now."""
        try:
            data = receive_bytes(connection.sock, self._buffer)
        except (BlockingIOError, InterruptedError):
            connection.waiting = False
            return b""
        except OSError as error:
            log.debug("%r: reading failed: %s", connection, error.strerror)
            data = b""
        if data and data[0] == _TLS and connection.tls is None and connection.parser.empty:
            text = "speaks TLS, this port does not: set security.client_tls"
            self.server.warn("tls", connection.address, text)
            data = b""
        if not data:
            self._close(connection)
            return b""
        self.server.meter.bytes_in += len(data)
        # Less than asked for: the kernel has no more, and epoll will tell of what comes later.
        more = len(data) == READ_BYTES if connection.tls is None else connection.tls.more
        connection.waiting = connection.hangup or more
        return data

    def _execute(self, connection: Connection) -> None:
        """Answers or submits the backlog, up to the first command that must see everything before it done."""
        commands = connection.backlog
        plan = _Plan(connection)
        answers, operations = plan.answers, plan.operations
        writes = 0
        plain, slot = plan.plain.get, 0
        for words in commands:
            row = plain(words[0])
            if row is not None and row[0] <= len(words) <= row[1]:
                operations.append((slot, words))
                answers.append(None)
                writes += row[2]
                slot += 1
            elif self._plan(connection, plan, words):
                break
            else:
                plain, slot = plan.plain.get, len(answers)
        done = len(answers)
        connection.last_s = time.monotonic()
        if (last := commands[done - 1][0]) in PLAIN:  # else _plan has noted it
            connection.last_command = last
        connection.backlog = commands[done:] if done < len(commands) else []
        self.server.note_commands(commands[:done])
        if operations:
            on_done = when_answered(connection, plan.asked)
            writes += plan.writes
            self._submit(connection, Request(connection.protocol, operations, writes, answers, on_done))
        else:
            answers_here: list[bytes] = answers  # type: ignore[assignment]  # without operations none is None
            if plan.in_thread is None:
                self._send(connection, answers_here)
            else:
                self._start_thread(
                    connection, plan.in_thread, partial(self._end_batch, connection, answers_here)
                )

    def _send(self, connection: Connection, answers: list[bytes]) -> None:
        """Sends and counts the answers of a batch that the worker has not seen."""
        data = b"".join(answers)
        connection.send(data)
        self.server.meter.bytes_out += len(data)
        self.server.note_kinds(answers, reads=False)

    def _start_thread(self, connection: Connection, job: InThread, then: Callable[[Reply], None]) -> None:
        """The connection is busy until this thread has called `then` with the job's reply."""
        connection.busy = True
        threading.Thread(target=_work, args=(connection, job, then), name="clients-job", daemon=True).start()

    def _end_batch(self, connection: Connection, answers: list[bytes], last: Reply) -> None:
        answers[-1] = encode_reply(last, connection.protocol)
        self._send(connection, answers)
        connection.busy = False

    def _plan(self, connection: Connection, plan: _Plan, words: Words) -> bool:
        """Answers one command that is not plain, or has the worker answer it. True: the batch ends here, and
        the next one begins with this command if it got no place in `answers`."""
        found = permitted(connection.user, words)
        connection.last_command = b"" if isinstance(found, Error) else found.name
        answer: Reply
        if isinstance(found, Error):
            answer = refused(connection, found, words)
        elif connection.queue is not None and not found.at_once:
            answer = queue_instead(connection.queue, found, words)
        elif plan.muted and not found.subscribed:
            answer = _not_while_subscribed(found)
        elif found.alone and plan.operations:
            return True
        elif found.kind is CONNECTION:
            return self._answer(connection, plan, found, words)
        elif found.check is not None and (error := unfit(connection.user, found, words)) is not None:
            answer = error
        elif found.kind is LEADER or found.kind is NODE or found.is_slow(words):
            if not plan.operations:  # a batch of its own: past the log, or one a turn
                plan.ask(words, writes=found.kind is not READ)
            return True
        else:
            plan.ask(words, found.kind is WRITE)
            return False
        plan.answers.append(encode_reply(answer, connection.protocol))
        return False

    def _answer(self, connection: Connection, plan: _Plan, found: Command, words: Words) -> bool:
        """Carries out a command that this thread answers by itself. Returns as _plan."""
        answer = _carry_out(connection, found, words)
        if not connection.user.logged_in and connection not in self._until:  # RESET
            self._close_in(connection, STRANGER_S)
        plan.look_at(connection)
        if isinstance(answer, AskWorker):
            plan.asked.append((len(plan.answers), answer))
            plan.ask(answer.words, answer.writes)
            return found.alone or bool(answer.local)
        if isinstance(answer, InThread):
            plan.in_thread = answer
            plan.answers.append(b"")
            return True
        plan.answers.append(_encoded(answer, connection.protocol))
        return found.alone

    def _finish_exec(self, connection: Connection, local: LocalCommands, answers: list[bytes]) -> None:
        """Carries out what the log left to this node, and puts the answers among those of ~EXEC."""
        connection.unfinished = None
        self._continue_exec(connection, _Exec(local, answers))

    def _continue_exec(self, connection: Connection, rest: _Exec) -> None:
        while rest.local:
            _, (found, words) = rest.local[0]
            reply = _carry_out(connection, found, words) if rest.room > 0 else _TOO_MUCH
            assert not isinstance(reply, AskWorker)  # what asks the worker is never queued
            if isinstance(reply, InThread):
                self._start_thread(connection, reply, partial(self._resume_exec, connection, rest))
                return
            rest.answer(_encoded(reply, connection.protocol))
        rest.answers[-1] = b"*%d\r\n%b" % (len(rest.items), b"".join(rest.items))
        connection.deliver(rest.answers)

    def _resume_exec(self, connection: Connection, rest: _Exec, reply: Reply) -> None:
        rest.answer(encode_reply(reply, connection.protocol))
        self._continue_exec(connection, rest)

    def _submit(self, connection: Connection, request: Request) -> None:
        # What is parsed but not executed counts as input too: nobody but the poke would come back to it.
        if connection.backlog or connection.parser.ready:
            connection.waiting = True
        connection.request = request
        connection.busy = True  # before submit: the answer may come before submit returns
        if not self.server.backend.submit(request):
            request.fail(BUSY)

    def _deliver_news(self) -> None:
        if len(self._news) > _MAX_NEWS:
            # Some are lost. A subscriber that is cut off knows it missed something; a silent gap would lie.
            self._news.clear()
            for connection in self.subscriptions.subscribers():
                log.warning("%r: dropped: more than %d messages wait to be published", connection, _MAX_NEWS)
                self._close(connection)
        until = time.monotonic() + _NEWS_S
        while self._news:
            self.server.meter.bytes_out += self.subscriptions.deliver(*self._news.popleft())
            if time.monotonic() >= until:
                break  # commands come between: a client may have 10,000 patterns, a close as many messages

    def _close(self, connection: Connection) -> None:
        if connection.closed:
            return
        self._refused.discard(connection)
        self._until.pop(connection, None)
        self.subscriptions.remove(connection)
        self.server.connections.pop(connection.number, None)
        if connection.registered:
            fd = connection.sock.fileno()
            self._connections.pop(fd, None)
            self._epoll.unregister(fd)
        connection.close()

    def _finished(self) -> bool:
        """Whether the thread may end; on its way there it closes whoever has nothing under way."""
        if self._stop_at is None:
            return False
        if not self._stopping:
            self._stopping = True
            for connection in (*self._connections.values(), *self._inbox):
                connection.waiting = True  # so that deliver() pokes; see there
                self._look_at(connection)
        if not self._connections and not self._inbox:
            return True
        if time.monotonic() < self._stop_at:
            return False
        log.warning("%s: %d clients cut off in mid-request", self._own_thread.name, len(self._connections))
        return True


def _carry_out(connection: Connection, found: Command, words: Words) -> Reply | Raw | AskWorker | InThread:
    try:
        answer: Reply | Raw | AskWorker | InThread = found.function(connection, words)
    except RefusedError as refused:
        return refused.error
    return answer


def _work(connection: Connection, job: InThread, then: Callable[[Reply], None]) -> None:
    """The body of a job's thread. An error ends that connection and no other, as in the handler thread."""
    try:
        connection.resume = partial(then, job.work())
    except Exception:
        log.exception("%r: an error in its command", connection)
        connection.failure = "its command failed"
    connection.owner.poke(connection)


def _encoded(answer: Reply | Raw, protocol: int) -> bytes:
    return answer.encoded if isinstance(answer, Raw) else encode_reply(answer, protocol)


def _not_while_subscribed(found: Command) -> Error:
    """A RESP2 client that is subscribed could not tell other answers from messages."""
    return Error(
        f"ERR Can't execute '{found.shown_name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / "
        "QUIT / RESET are allowed in this context"
    )


def _take_batch(connection: Connection) -> list[list[bytes]]:
    """The next commands: more at a time while answers are small, fewer where values are large.

    Output is held back only between batches, so a client that does not read costs the answers of one batch.
    """
    if not connection.user.logged_in:
        return _take_from_stranger(connection)
    limit, size = connection.batch_limit, connection.answered_bytes
    if size > LARGE_ANSWERS:
        connection.answered_bytes = 0  # judged; no batch is under way now
        limit = max(1, connection.batch_size * LARGE_ANSWERS // size)
    commands = connection.parser.take(limit)
    connection.batch_size = len(commands)
    connection.batch_limit = min(limit * 2, MAX_BATCH_COMMANDS) if len(commands) == limit else limit
    return commands


def _take_from_stranger(connection: Connection) -> list[list[bytes]]:
    """The next command alone: what follows AUTH may be longer. So its answer is all that a client costs which
    does not read."""
    commands = connection.parser.take(1, STRANGER_WORDS * STRANGER_WORD_BYTES)
    for words in commands:
        if len(words) > STRANGER_WORDS or max(map(len, words)) > STRANGER_WORD_BYTES:
            connection.parser.fail("too long a request before AUTH")
            return []
    return commands


# The commonest case by a shorter way: a connection with nothing under way has sent exactly one command.
#
# Most clients send one command and wait for its answer. The long way (parser, plan, batch) can do everything
# and took 930 bytecodes for such a command, this one 270; whatever is out of the ordinary goes the long way.


def single_command(data: bytes) -> list[bytes] | None:
    """The words, if the data are one command of two or three words as every client library writes it; None
    for anything else."""
    words = data.split(b"\r\n", 7)[2::2]
    return words if len(words) >= 2 and data == encoded(words) else None


def submit_single(connection: Connection, data: bytes, server: ServerState) -> bool:
    """Hand over what an idle connection has sent, if it is one plain read or write; False: it is not, and
    nothing was done. Handler thread."""
    words = single_command(data) if len(data) <= server.single_bytes else None
    if words is None:
        return False
    row = connection.user.plain.get(words[0])
    if row is None:
        row = PLAIN.get(words[0])
        if row is None or isinstance(permitted(connection.user, words), Error):
            return False  # else the user has a right to these keys
    elif not row[0] <= len(words) <= row[1]:
        return False
    connection.last_s = time.monotonic()
    connection.last_command = words[0]
    connection.batch_size = 1
    calls = server.meter.calls
    calls[words[0]] = calls.get(words[0], 0) + 1
    connection.busy = True  # before submit: the answer may come before submit returns
    request = Request(connection.protocol, [(0, words)], row[2], [None], connection.deliver)
    connection.request = request
    if not server.backend.submit(request):
        request.fail(BUSY)
    return True
