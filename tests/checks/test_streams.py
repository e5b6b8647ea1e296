"""A response that stays open is judged on what has arrived. test_curl.py has a stream over HTTP/2."""

from __future__ import annotations

import asyncio
import socket
import time
from contextlib import ExitStack
from typing import Any

import pytest

from super_node.checks import http
from super_node.checks.content import MOST_BYTES
from super_node.checks.probe import Prober
from super_node.checks.result import Result
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import Fault, FindingCode
from tests.checks.support import CHUNKED, endless, results, seen, setup
from tests.support.services import Answer, service

OK, EVENTS = b"HTTP/1.1 200 OK\r\n", b"Content-Type: text/event-stream; charset=utf-8\r\n"
UP, UNFINISHED = (FindingCode.STATUS, 200), (FindingCode.STALLED, Fault.INCOMPLETE)
LARGE = OK + b"Content-Length: 500000\r\n\r\n"


def then_silent(first: bytes) -> Answer:
    def answer(sock: socket.socket) -> None:
        sock.sendall(first)
        sock.recv(1)

    return answer


OPEN: dict[str, tuple[Answer, dict[str, Any], tuple[FindingCode, int]]] = {
    "chunks": (endless(CHUNKED, b"4\r\nwell\r\n", 0.05), {"text": "lw"}, UP),
    "until the close": (endless(OK + b"\r\n", b".", 0.05), {}, UP),
    "silent": (then_silent(CHUNKED), {}, UP),
    "text in a charset": (then_silent(OK + b"\r\nK\xe4se"), {"text": "Käse"}, UP),
    "no text": (
        endless(OK + EVENTS + b"\r\n", b".", 0.05),
        {"text": "well"},
        (FindingCode.STALLED, Fault.TCP),
    ),
    "wrong status": (then_silent(CHUNKED), {"status": 204}, (FindingCode.WRONG_STATUS, 200)),
    "JSON": (then_silent(OK + b'\r\n{"a": 1}'), {"json": ("a", "==", "1")}, UP),
    "wrong JSON": (
        then_silent(OK + b'\r\n{"a": 2}'),
        {"json": ("a", "==", "1")},
        (FindingCode.WRONG_JSON, Fault.WRONG_VALUE),
    ),
    "half of the JSON": (then_silent(OK + b'\r\n{"a": 1'), {"json": ("a", "==", "1")}, UNFINISHED),
    "slow download": (endless(LARGE, b".", 0.05), {}, UP),
    "stalled download": (then_silent(LARGE + b"well"), {}, UNFINISHED),
    "slow page": (endless(OK + b"Content-Length: 9000\r\n\r\n", b".", 0.05), {}, UNFINISHED),
    "half of the head": (then_silent(b"HTTP/1.1 103 Hints\r\n\r\n" + OK + EVENTS), {}, UNFINISHED),
}


@pytest.mark.slow
def test_at_the_timeout_a_response_is_judged_on_what_has_arrived() -> None:
    async def probe(checks: list[Check]) -> list[Result]:
        prober = Prober(setup())
        return await asyncio.gather(*(prober.probe(each, 3) for each in checks))

    with ExitStack() as stack:
        checks = [
            Check(stack.enter_context(service(it)).url(), **options) for it, options, _ in OPEN.values()
        ]
        found = dict(zip(OPEN, asyncio.run(probe(checks)), strict=True))
    assert {case: (it.saw, it.number) for case, it in found.items()} == {k: v[2] for k, v in OPEN.items()}


@pytest.mark.parametrize(
    "head",
    [
        OK + EVENTS,
        OK + b"Content-Type: audio/mpeg\r\nContent-Length: 1073741824\r\n",
        b"ICY 200 OK\r\nicy-br: 128\r\n",
        b"ICE/1.0 200 OK\r\nContent-Type: application/ogg\r\n",
    ],
)
@pytest.mark.parametrize("text", [None, "well"])
def test_a_declared_stream_is_not_held_until_the_timeout(
    monkeypatch: pytest.MonkeyPatch, head: bytes, text: str | None
) -> None:
    monkeypatch.setattr(http, "STREAM_S", 0.01)
    began = time.monotonic()
    with service(then_silent(head + b"\r\nwell")) as it:
        assert seen(Check(it.url(), text=text), wait_s=30) == UP
    assert time.monotonic() - began < 30


def test_a_stream_that_breaks_off_is_a_miss(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http, "STREAM_S", 20)
    with service(OK + EVENTS + CHUNKED[len(OK) :] + b"4\r\nwell\r\n") as it:
        assert seen(Check(it.url(), text="well")) == (FindingCode.GARBLED, Fault.INCOMPLETE)


@pytest.mark.parametrize(("head", "rest"), [(EVENTS, b"."), (b"", b"." * MOST_BYTES)], ids=["ends", "large"])
def test_the_time_of_a_stream_ends_with_its_text(head: bytes, rest: bytes) -> None:
    def answer(sock: socket.socket) -> None:
        for piece, pause_s in ((OK + head + b"\r\n", 0.2), (b"well", 0.5)):
            sock.sendall(piece)
            time.sleep(pause_s)
        sock.sendall(rest)

    with service(answer) as it:
        began = time.monotonic()
        (result,) = results(Check(it.url(), text="well"))
        assert result.saw is FindingCode.STATUS
        assert 0.1 < result.service_s < time.monotonic() - began - 0.25
