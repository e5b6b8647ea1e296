"""What the HTTP port answers, without sockets."""

from __future__ import annotations

import json

import pytest

from super_node.web.app import Application
from super_node.web.pages import Page, answer
from super_node.web.server import MAX_BODY_BYTES, MAX_HEAD_BYTES, MAX_UNSENT_BYTES, Exchange
from super_node.web.site import Site
from tests.web.web_support import status


def ask(path: str, **changes: object) -> Page:
    return answer(path, status(**changes), 160.5)


def test_status_is_json_with_the_published_fields() -> None:
    page = ask("/status")
    shown = json.loads(page.body)
    assert page.code == 200 and page.kind == "application/json"
    assert shown["term"] == 7 and shown["leader_id"] == 2 and shown["uptime_s"] == 60
    assert shown["match"] == {"2": 6} and shown["ready"] is True
    assert shown["members"][1] == {"id": 2, "host": "h", "raft_port": 1, "client_port": 2, "http_port": 3}


def test_without_a_leader_it_is_not_ready_but_alive() -> None:
    """test_overview.py has the other reasons."""
    page = ask("/health/ready", leader_id=None)
    assert (page.code, page.body) == (503, b"node 1 knows of no leader in term 7\n")
    assert ask("/health/live", leader_id=None).code == 200
    assert json.loads(ask("/status", leader_id=None).body)["ready"] is False


def test_ready_with_a_leader() -> None:
    assert ask("/health/ready").code == 200
    assert ask("/health/ready", role="leader", leader_id=1).code == 200


def test_others_are_told_what_there_is() -> None:
    assert ask("/nope").code == 404 and b"/health/ready" in ask("/nope").body


def exchange() -> Exchange:
    return Exchange(Application(Site(status)).answer)


def test_requests_may_come_in_pieces_and_follow_each_other() -> None:
    talk = exchange()
    for byte in b"GET /health/live HTTP/1.1\r\nHost: h\r\n\r\n" * 2:
        talk.receive(bytes([byte]))
    assert talk.answered == 2 and not talk.closing
    assert bytes(talk.unsent).count(b"HTTP/1.1 200") == 2 and bytes(talk.unsent).endswith(b"\r\n\r\nlive\n")


def test_head_has_the_length_but_no_body() -> None:
    talk = exchange()
    talk.receive(b"HEAD /health/live HTTP/1.1\r\nHost: h\r\n\r\n")
    assert b"content-length: 5" in bytes(talk.unsent).lower() and bytes(talk.unsent).endswith(b"\r\n\r\n")


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (b"\x00\xff\x00\r\n\r\n", b" 400 "),
        (b"GET /status HTTP/1.1\r\n\r\n", b" 400 "),  # without Host
        (b"GET /" + b"a" * (MAX_HEAD_BYTES + 10), b" 431 "),
        (b"POST /status HTTP/1.1\r\nHost: h\r\nContent-Length: 99999999999\r\n\r\n", b""),
        (
            b"POST /status HTTP/1.1\r\nHost: h\r\nContent-Length: 999999\r\n\r\n"
            + b"b" * (MAX_BODY_BYTES + 1),
            b" 413 ",
        ),
    ],
)
def test_what_breaks_the_protocol_or_a_bound_ends_the_connection(data: bytes, code: bytes) -> None:
    talk = exchange()
    talk.receive(data)
    assert code in bytes(talk.unsent)
    assert talk.closing == bool(code)
    assert talk.answered == 0
    before = bytes(talk.unsent)
    if talk.closing:
        talk.receive(b"GET /status HTTP/1.1\r\nHost: h\r\n\r\n")
        assert bytes(talk.unsent) == before


def test_answers_that_nobody_reads_are_bounded() -> None:
    talk = exchange()
    talk.receive(b"GET /status HTTP/1.1\r\nHost: h\r\n\r\n" * 10_000)
    assert talk.closing and talk.answered < 10_000
    assert MAX_UNSENT_BYTES < len(talk.unsent) < MAX_UNSENT_BYTES + 10_000


def test_the_client_ends_first() -> None:
    talk = exchange()
    talk.receive(b"GET /health/live HTTP/1.1\r\nHost: h\r\n\r\n")
    talk.receive(b"")
    assert talk.closing and talk.answered == 1
