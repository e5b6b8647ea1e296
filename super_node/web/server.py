"""HttpServer: the HTTP port of a node, served by one thread.

The thread never waits for a page: web/app.py makes each on another thread, and until then nothing more is
read from that client. So one thread serves all connections, and what a client does not send or read costs
memory only, which is bounded.
"""

from __future__ import annotations

import logging
import os
import re
import select
import socket
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from email.utils import formatdate
from functools import partial
from http import HTTPStatus

import h11

from super_node.clients.connection import MAX_WRONG_PASSWORDS
from super_node.raft.security.certificates import Certificates
from super_node.raft.security.tls import FIRST_BYTE, RECORD_BYTES, TlsSocket
from super_node.raft.system import ports
from super_node.raft.system.quiet_log import QuietLog
from super_node.raft.system.sockets import Buffer, Poller, Stream, listen, receive_bytes
from super_node.security.certificate_login import certified_user
from super_node.web.pages import (
    INTERNAL_ERROR,
    MAX_BODY_BYTES,
    MAX_UPLOAD_BYTES,
    TEXT,
    HttpRequest,
    Later,
    Page,
    refusal,
)
from super_node.web.site import Site

MAX_CONNECTIONS = 128
DEADLINE_S = 10.0  # for a request and the reading of its answer, and between two requests
MAX_HEAD_BYTES = 8 << 10  # request line and headers
MAX_UPLOADS = 4  # at a time
PROGRESS_BYTES = 16 << 10  # of a large request or response, which renew the deadline
LEAST_CHUNK_BYTES = 64  # what a shorter chunk of a body counts as, because parsing it takes as long
MAX_UNSENT_BYTES = 1 << 20  # answers to pipelined requests that the client does not read
_BACKLOG = 64
_READ_BYTES = 16 << 10
_SEND_BYTES = 64 << 10
_JOINED = {"cookie": "; ", "x-forwarded-for": ","}  # a proxy may repeat these headers
_ABSOLUTE_URL = re.compile(r"https?://(?P<host>[^/?#]+)/?(?P<rest>.*)", re.IGNORECASE)
_CONTINUE = h11.InformationalResponse(status_code=100, headers=[], reason="Continue")

_new_protocol = partial(h11.Connection, h11.SERVER, max_incomplete_event_size=MAX_HEAD_BYTES)

Respond = Callable[[HttpRequest], Page | Later]
log = logging.getLogger(__name__)


def _application(site: Site) -> Respond:
    """Load Flask and the views. They are large, so a node without web.url waits for its first request."""
    from super_node.web.app import Application

    return Application(site).begin


class Exchange:
    """One HTTP connection without its socket: bytes in, bytes out.

    respond(request) gives each answer, as Application.begin does. h11 knows the protocol, this
    class the bounds. closing: nothing more is read; the connection ends once `unsent` is sent. refused: it is
    closing although the client may still be sending. later: the answer that is awaited; receive() must not be
    called before finish() has given it. Owned by the server's thread.
    """

    def __init__(self, respond: Respond) -> None:
        self._respond = respond
        self._protocol = _new_protocol()
        self._request: h11.Request | None = None
        self._body, self._body_bytes = bytearray(), 0
        self.is_uploading = False  # the site has admitted a large body
        self._wrong_secrets = 0
        self.unsent = bytearray()
        self.closing = self.refused = False
        self.later: Later | None = None
        self.answered = 0  # requests

    def receive(self, data: bytes) -> None:
        """Bytes have arrived; b"": the client has ended its side. What it must hear is in `unsent` then."""
        if self.closing:
            return
        try:
            self._protocol.receive_data(data)
        except h11.RemoteProtocolError as error:
            self.refuse(error.error_status_hint, str(error))
        self._take_requests()

    def finish(self, page: Page) -> None:
        """Give the answer that was awaited, then go on with what has come."""
        self.later = None
        self._give(page)
        self._take_requests()

    def _header(self, name: bytes) -> str:
        assert self._request is not None
        return next((value.decode("latin-1") for key, value in self._request.headers if key == name), "")

    def _take_requests(self) -> None:
        try:
            while not self.closing and self.later is None and self._advance():
                if len(self.unsent) > MAX_UNSENT_BYTES:
                    self.closing = True
        except h11.RemoteProtocolError as error:
            self.refuse(error.error_status_hint, str(error))

    def _advance(self) -> bool:
        """Take the next event; False when more bytes are needed first."""
        if self._protocol.their_state is h11.IDLE:
            self._skip_empty_lines()
        event = self._protocol.next_event()
        if event is h11.NEED_DATA:
            return False
        if isinstance(event, h11.Request):
            self._request, self._body_bytes = event, 0
            is_large = int(self._header(b"content-length") or 0) > MAX_BODY_BYTES
            if is_large and self._protocol.they_are_waiting_for_100_continue:
                self._answer(None)
            else:
                self._invite_body()
        elif isinstance(event, h11.Data):
            self._body_bytes += max(len(event.data), LEAST_CHUNK_BYTES * event.chunk_start)
            self._body += event.data
            if self._body_bytes > MAX_UPLOAD_BYTES:
                self.refuse(413, "the request body is too large, or has too many chunks")
            elif self._body_bytes > MAX_BODY_BYTES and not self.is_uploading:
                self._answer(None)
        elif isinstance(event, h11.EndOfMessage):
            body, self._body = bytes(self._body), bytearray()
            self._answer(body)
        else:  # ConnectionClosed, or PAUSED behind a request that was the last one
            self.closing = True
        return True

    def _skip_empty_lines(self) -> None:
        """Ignore empty lines before a request (RFC 9112, 2.2), which h11 refuses."""
        data, is_closed = self._protocol.trailing_data
        if data.startswith((b"\r", b"\n")):
            self._protocol = _new_protocol()
            if rest := data.lstrip(b"\r\n"):
                self._protocol.receive_data(rest)
            if is_closed:
                self._protocol.receive_data(b"")

    def _invite_body(self) -> None:
        if self._protocol.they_are_waiting_for_100_continue:
            self.unsent += self._protocol.send(_CONTINUE) or b""

    @property
    def awaits_body(self) -> bool:
        """Whether the client has yet to send the rest of a request's body."""
        return self._protocol.their_state is h11.SEND_BODY and not self.closing and self.later is None

    def _answer(self, body: bytes | None) -> None:
        request = self._request
        assert request is not None  # h11: a message begins with its Request
        method, target = request.method.decode("ascii"), request.target.decode("latin-1")
        headers: dict[str, str] = {}
        for key, value in request.headers:
            name, text = key.decode("ascii"), value.decode("latin-1")
            if name in headers and name in _JOINED:
                headers[name] += _JOINED[name] + text
            headers.setdefault(name, text)
        if url := _ABSOLUTE_URL.fullmatch(target):  # its host replaces Host (RFC 9112, 3.2.2)
            target, headers["host"] = f"/{url['rest']}", url["host"]
        self._give(self._respond(HttpRequest(method, target, headers, body)))

    def _give(self, page: Page | Later) -> None:
        if isinstance(page, Later):
            self.later = page
            return
        if self._protocol.their_state is h11.SEND_BODY:
            self.is_uploading = page.code == HTTPStatus.CONTINUE
            if self.is_uploading:
                self._invite_body()
            else:
                self._end_with(page)
            return
        self.is_uploading = False
        assert self._request is not None
        if page.code == 401 and self._header(b"authorization"):
            self._wrong_secrets += 1
        # A proxy may disagree on where a request with both headers ends (RFC 9112, 6.1).
        is_ambiguous = self._header(b"content-length") and self._header(b"transfer-encoding")
        if is_ambiguous or self._wrong_secrets == MAX_WRONG_PASSWORDS:
            page = page._replace(headers=(*page.headers, ("Connection", "close")))
        self._send(page)
        self._request = None
        self.answered += 1
        if self._protocol.our_state is h11.DONE and self._protocol.their_state is h11.DONE:
            self._protocol.start_next_cycle()
        else:
            self.closing = True

    def refuse(self, code: int, reason: str) -> None:
        """The client broke the protocol or a bound: say so if it can still be said, and end."""
        self._end_with(Page(code, TEXT, f"{reason}\n".encode("utf-8", "replace")))

    def _end_with(self, page: Page) -> None:
        self.closing = self.refused = True
        self.is_uploading = False
        self._body = bytearray()
        if self._protocol.our_state in (h11.IDLE, h11.SEND_RESPONSE):
            self._send(page._replace(headers=(*page.headers, ("Connection", "close"))))

    def _send(self, page: Page) -> None:
        headers = [
            ("Date", formatdate(usegmt=True)),
            ("X-Content-Type-Options", "nosniff"),
            *page.headers,
        ]
        if page.code != HTTPStatus.NOT_MODIFIED:  # a cache would take these for those of the file that it has
            headers += [("Content-Type", page.kind), ("Content-Length", str(len(page.body)))]
        if not any(name == "Cache-Control" for name, _ in page.headers):
            headers.append(("Cache-Control", "no-store"))
        reason = HTTPStatus(page.code).phrase
        events: list[h11.Event] = [h11.Response(status_code=page.code, headers=headers, reason=reason)]
        if self._request is None or self._request.method != b"HEAD":
            events.append(h11.Data(data=page.body))
        for event in (*events, h11.EndOfMessage()):
            self.unsent += self._protocol.send(event) or b""


@dataclass(slots=True, eq=False)
class _Client:
    sock: Stream
    address: str
    exchange: Exchange
    deadline_s: float
    answered: int = 0
    is_new: bool = True  # it has said nothing yet, so that TLS may begin
    lingers: bool = False  # it has been sent a refusal, and what it still sends is discarded
    asked: Later | None = None  # the page that it waits for
    moved: int = 0  # bytes, since its deadline was renewed
    patience_ends_s: float = 0.0


class HttpServer:
    """Serves a site on host:port (0: any free one).

    At MAX_CONNECTIONS the one that has been without an answer for longest gives way to a new one, so that
    clients that never finish keep no monitor out. Admitted uploads give way last. certificates: for TLS, None
    is without. start and stop may be called by any thread. on_fatal(thread name, exception): the thread died.
    """

    def __init__(
        self,
        site: Site,
        host: str,
        port: int,
        on_fatal: Callable[[str, BaseException], None],
        *,
        certificates: Certificates | None = None,
        deadline_s: float = DEADLINE_S,
        max_connections: int = MAX_CONNECTIONS,
    ) -> None:
        self.site = site
        self._begin: Respond | None = _application(site) if site.settings.web.url else None
        self._certificates = certificates
        self._buffer = Buffer(_READ_BYTES + RECORD_BYTES)
        self._quiet_log = QuietLog(log)
        self._host = host
        self._wanted_port = port
        self._on_fatal = on_fatal
        self._deadline_s = deadline_s
        self._max_connections = max_connections
        self._clients: dict[int, _Client] = {}  # by descriptor; the one without an answer for longest first
        self._waiting: dict[_Client, None] = {}  # for their pages
        self._replies: deque[tuple[_Client, Later]] = deque()  # what they wait for
        self._listener: socket.socket | None = None
        self._poller = Poller()
        self._stopping = False
        self._thread = threading.Thread(target=self._guarded, name="http", daemon=True)

    @property
    def port(self) -> int:
        """The port that is listened on; 0 before start()."""
        return 0 if self._listener is None else int(self._listener.getsockname()[1])

    def start(self) -> None:
        """Listen and start the thread. Raises OSError, which names the address, when it cannot be had."""
        self._listener = listen(self._host, self._wanted_port, "HTTP", _BACKLOG)
        self._listener.setblocking(False)
        self._thread.start()

    def stop(self, timeout_s: float = 2.0) -> None:
        """End the thread and every connection. Twice, or before start(), is harmless."""
        if self._stopping:
            return
        self._stopping = True
        self._poller.wake()
        if self._listener is not None:
            self._thread.join(timeout_s)
            if self._thread.is_alive():
                log.error("thread http did not stop")
                return
            self._listener.close()
        self._poller.close()

    # --- the thread -------------------------------------------------------------------------------------

    def _guarded(self) -> None:
        try:
            self._run()
        except BaseException as error:  # noqa: BLE001 - whatever it is, it ends the node, loudly
            self._on_fatal("http", error)

    def _run(self) -> None:
        listener = self._listener
        assert listener is not None  # start() made it
        self._poller.epoll.register(listener, select.EPOLLIN)
        try:
            while not self._stopping:
                for fd, events in self._poller.wait(self._wait_s()):
                    if fd == listener.fileno():
                        self._accept(listener)
                    elif fd in self._clients:
                        self._serve(self._clients[fd], events)
                self._take_replies()
                self._expire()
        finally:
            for client in list(self._clients.values()):
                self._close(client)

    def _wait_s(self) -> float:
        if not self._clients:
            return -1.0
        due = [
            next(iter(self._clients.values())).deadline_s,
            *(each.patience_ends_s for each in self._waiting),
        ]
        return max(0.0, min(due) - time.monotonic())

    def _accept(self, listener: socket.socket) -> None:
        """One in a turn, so that a crowd does not push out those whose requests have come."""
        accepted = ports.accept(listener, "HTTP port", self._quiet_log)
        if accepted is None:
            return
        sock, (host, _) = accepted
        while len(self._clients) >= min(self._max_connections, ports.share()):
            self._close(min(self._clients.values(), key=lambda each: each.exchange.is_uploading))
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # a response is several TLS records
        exchange = Exchange(partial(self._respond, sock.fileno()))
        deadline_s = time.monotonic() + self._deadline_s
        self._clients[sock.fileno()] = _Client(sock, host, exchange, deadline_s)
        self._poller.epoll.register(sock, select.EPOLLIN)

    def _respond(self, fd: int, request: HttpRequest) -> Page | Later:
        client = self._clients[fd]
        if isinstance(client.sock, TlsSocket):
            named = certified_user(client.sock, self.site.status().cluster_name)
            request = request._replace(certificate_user=named, secure=True)
        if self._begin is None:
            try:
                self._begin = _application(self.site)
            except Exception:  # such as a lack of file descriptors, which must not stop the node
                log.exception("the pages cannot be loaded; restart the node if its program has been replaced")
                return INTERNAL_ERROR
        return self._begin(request._replace(address=client.address))

    def _serve(self, client: _Client, events: int) -> None:
        """Something has happened to the client's socket."""
        exchange = client.exchange
        if client.lingers:
            self._discard_input(client)
            return
        if exchange.later is not None and events & (select.EPOLLERR | select.EPOLLHUP):
            self._close(client)  # nobody waits for the answer any more
            return
        try:
            if events & ~select.EPOLLOUT and not exchange.closing and exchange.later is None:
                if client.is_new and self._certificates is not None:
                    self._begin_tls(client, self._certificates)
                exchange.receive(data := receive_bytes(client.sock, self._buffer, _READ_BYTES))
                client.moved += len(data) * exchange.is_uploading
        except BlockingIOError:
            pass
        except OSError:
            self._close(client)  # it is gone
            return
        self._go_on(client, events)

    def _begin_tls(self, client: _Client, certificates: Certificates) -> None:
        """The client has said its first byte. Raises OSError, BlockingIOError."""
        assert isinstance(client.sock, socket.socket)
        first = client.sock.recv(1, socket.MSG_PEEK)
        client.is_new = False
        if first == FIRST_BYTE:
            # A browser that is asked for a certificate may show one for other servers, and would be refused.
            contexts = certificates.current
            context = contexts.clients if self.site.users.digest else contexts.anybody
            client.sock = TlsSocket(client.sock, context, server=True)
        elif certificates.migrating:
            text = "is served without TLS, which security.tls.migrating allows"
            self._quiet_log.warning("plain", f"HTTP client {client.address}", text)
        elif first:
            client.exchange.refuse(400, "this port uses TLS: begin the address with https://")

    def _go_on(self, client: _Client, events: int = 0) -> None:
        """Await the page, send what there is to send, and choose what to wait for."""
        exchange = client.exchange
        if exchange.later is not None and exchange.later is not client.asked:
            self._await(client, exchange.later)
        try:
            while exchange.unsent:
                sent = client.sock.send(bytes(exchange.unsent[:_SEND_BYTES]))
                del exchange.unsent[:sent]
                client.moved += sent
        except BlockingIOError:
            pass
        except OSError:
            self._close(client)
            return
        if exchange.refused and not exchange.unsent:
            self._linger(client)
            return
        if exchange.closing and (not exchange.unsent or events & (select.EPOLLERR | select.EPOLLHUP)):
            self._close(client)
            return
        if (exchange.answered > client.answered and not exchange.unsent) or client.moved >= PROGRESS_BYTES:
            client.answered = exchange.answered
            self._renew_deadline(client)
        reading = 0 if exchange.later is not None else select.EPOLLIN
        self._poller.epoll.modify(client.sock.fileno(), select.EPOLLOUT if exchange.unsent else reading)

    def _renew_deadline(self, client: _Client) -> None:
        fd, client.deadline_s = client.sock.fileno(), time.monotonic() + self._deadline_s
        client.moved = 0
        self._clients[fd] = self._clients.pop(fd)  # now the last in line

    def _linger(self, client: _Client) -> None:
        """Close only the sending side, until the client closes or its deadline passes (RFC 9112, 9.6).

        Closing a socket with unread input resets the connection, and the client would lose the response.
        """
        client.lingers = True
        with suppress(OSError):
            client.sock.shutdown(socket.SHUT_WR)
        self._poller.epoll.modify(client.sock.fileno(), select.EPOLLIN)

    def _discard_input(self, client: _Client) -> None:
        try:
            if not os.read(client.sock.fileno(), _SEND_BYTES):  # TLS records need no decryption
                self._close(client)
        except BlockingIOError:
            pass
        except OSError:
            self._close(client)

    def _expire(self) -> None:
        now = time.monotonic()
        for client in [each for each in self._waiting if each.patience_ends_s <= now]:
            assert client.asked is not None
            client.patience_ends_s = now + client.asked.patience_s
            self._renew_deadline(client)
            if page := client.asked.late():
                self._finish(client, page)
        while self._clients:
            client = next(iter(self._clients.values()))
            if client.deadline_s > now:
                return
            if client.exchange.awaits_body:
                client.exchange.refuse(408, "the request arrived too slowly, so nothing was changed")
                self._renew_deadline(client)
                self._go_on(client)
            else:
                self._close(client)

    def _close(self, client: _Client) -> None:
        del self._clients[client.sock.fileno()]
        self._waiting.pop(client, None)
        # While a forked child has a copy, epoll would report this socket under the next client's descriptor.
        self._poller.epoll.unregister(client.sock.fileno())
        with suppress(OSError):
            client.sock.shutdown(socket.SHUT_WR)
        client.sock.close()

    # --- answers from other threads ---------------------------------------------------------------------

    def _await(self, client: _Client, later: Later) -> None:
        def replied(_result: object) -> None:
            self._replies.append((client, later))
            self._poller.wake()

        self._renew_deadline(client)  # the idle time before this request must not make it give way
        client.asked = later
        client.patience_ends_s = time.monotonic() + later.patience_s
        self._waiting[client] = None
        later.result.add_done_callback(replied)

    def _take_replies(self) -> None:
        while self._replies:
            client, later = self._replies.popleft()
            if client in self._waiting and client.asked is later:  # else it is gone, or has its answer
                self._finish(client, later.result.result())

    def _finish(self, client: _Client, page: Page) -> None:
        del self._waiting[client]
        self._renew_deadline(client)
        uploading = (each.exchange.is_uploading for each in self._clients.values())
        if page.code == HTTPStatus.CONTINUE and sum(uploading) >= MAX_UPLOADS:
            page = refusal("BUSY this node is receiving too many files: try again")
        client.exchange.finish(page)
        self._go_on(client)
