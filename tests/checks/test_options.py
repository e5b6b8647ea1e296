"""Several conditions, STATUS sets, AGE, cookies, and the rules that hold for every type."""

from __future__ import annotations

import errno
import json
import socket

import pytest
import time_machine

from super_node.checks.content import Body, judge
from super_node.checks.result import Result, combine
from super_node.ledger.measurement.check_types import TYPES
from super_node.ledger.measurement.findings import Fault, FindingCode, Findings, pack
from tests.checks.support import parsed, saw
from tests.support.ports import free_port
from tests.support.services import page, service

NOW = 1_790_000_000  # 2026-09-21T14:13:20Z


def test_all_conditions_must_hold_and_the_first_unmet_one_is_named() -> None:
    good = "TEXT ok AND TEXT peers JSON status == ok JSON peers >= 5"
    with service(page(b'{"status": "ok", "peers": 7}')) as it:
        more = "", "AND TEXT gone", "JSON peers < 7 JSON peers < 6", "JSON gone == 1"
        assert saw(*(f"{it.url()} {good} {each}" for each in more)) == [
            *("status", "no_text TEXT gone", "wrong_json JSON peers < 7", "wrong_json JSON gone == 1")
        ]
        tcp = f"{it.url('tcp')} SEND a TEXT peers TEXT HTTP"
        assert saw(tcp, f"{tcp} TEXT gone") == ["connected", "no_text TEXT gone"]


def test_status_takes_sets_and_ranges() -> None:
    with service(page(status=401)) as it:
        sets = "200-299,401", "4xx", "401-402", "200-401", "200-400,402-599"
        assert saw(*(f"{it.url()} STATUS {each}" for each in sets)) == ["status"] * 4 + ["wrong_status"]


@pytest.mark.parametrize(
    ("value", "fault"),
    [
        *(
            (each, None)
            for each in (NOW - 60, NOW + 0.5, hex(NOW), str(NOW * 1000), NOW * 10**6, NOW * 10**9)
        ),
        ("2026-09-21T14:13:00.123456789Z", None),
        ("2026-09-21t16:13:00+02:00", None),
        ("2026-09-21 14:13:00", None),
        *((each, Fault.TOO_OLD) for each in (NOW - 61, 1000 * (NOW - 61), 0, "0001-01-01T00:00:00+05:00")),
        ("2026-09-21T14:13:00+01:00", Fault.TOO_OLD),
        *((each, Fault.IN_FUTURE) for each in (NOW + 3600, "9999-12-31T23:59:59Z")),
        *((each, Fault.NO_TIME) for each in ("soon", "\ud800", True, None, [], -1, 10**400, "1e999")),
    ],
    ids=lambda each: ascii(each)[:30],
)
def test_age_counts_up_to_the_request_however_late_the_node_reads_the_reply(
    value: object, fault: Fault | None
) -> None:
    (body := Body(keep=True)).add(json.dumps({"at": value}).encode())
    with time_machine.travel(NOW + 100):
        result = judge(parsed("http://a AGE at 1m"), 200, body, asked_at=NOW)
    assert result.for_finding() == ((FindingCode.UNMET, fault) if fault else (FindingCode.STATUS, 200))


def test_cookies_last_for_one_probe_and_stay_with_their_host() -> None:
    def answer(sock: socket.socket) -> None:
        goal = other.url(host="b.test") if b"session=1" in site.requests[-1] else "/"
        sock.sendall(page(b"", 302, f"Set-Cookie: session=1\r\nLocation: {goal}\r\n".encode()))

    with service() as other, service(answer) as site:
        assert saw(*[f"{site.url(host='a.test')} REDIRECTS 2"] * 2) == ["status"] * 2
    assert [b"Cookie" in each for each in site.requests + other.requests] == [False, True] * 2 + [False] * 2


def every_type(host: str, options: str = "") -> list[str]:
    ends = {"icmp": "", "dns": f":{free_port()}/a.test"}
    return [f"{scheme}://{host}{ends.get(scheme, f':{free_port()}')} {options}" for scheme in TYPES]


def test_the_guard_judges_the_dialed_address_of_every_type() -> None:
    checks = *every_type("127.0.0.2"), *every_type("a.test"), *every_type("127.0.0.1", "CONNECT a.test")
    assert set(saw(*checks, resolve=lambda _: ["127.0.0.2"])) == {"forbidden"}


def test_a_node_without_sockets_abstains_from_every_type(monkeypatch: pytest.MonkeyPatch) -> None:
    checks, create = every_type("127.0.0.1"), socket.socket.__init__

    def refuse(sock: socket.socket, family: int = -1, *more: int, **named: int) -> None:
        if family == socket.AF_INET:
            raise OSError(errno.EMFILE, "Too many open files")
        create(sock, family, *more, **named)

    monkeypatch.setattr(socket.socket, "__init__", refuse)
    assert set(saw(*checks)) == {"busy"}


def test_a_node_that_reaches_one_check_of_a_service_is_not_cut_off() -> None:
    for first, cut_off in ((FindingCode.PASSED, []), (FindingCode.TIMEOUT, [1])):
        finding = pack(*combine([Result(first), Result(FindingCode.NO_REPLY)]).for_finding(), 0, 0)
        assert Findings(["a", "b"], {1: finding * 2}).cut_off() == cut_off
