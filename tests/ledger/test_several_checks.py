"""The check types and options of rules version 10, and several checks for one service."""

from __future__ import annotations

import shlex

import msgspec
import pytest

from super_node.checks.result import Result, combine
from super_node.commands import RefusedError
from super_node.database import documents
from super_node.ledger.measurement.check_parser import parse_check, words_keeping_secrets
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import Fault, FindingCode, Findings, join_condition, pack
from super_node.restore.from_mongodb import reading
from tests.ledger.ledger_driver import Driver, under_rules
from tests.ledger.test_check_types import parse
from tests.ledger.test_snapshot import restored

EVERYTHING = (
    "https://a/?key=private STATUS 200-299,401 TEXT a AND TEXT AND AGE t 2m INSECURE CONNECT [::1]:8443 "
    "AND wss://me:hunter2@b/x?key=private SEND private SEND private JSON a == 1 JSON peers >= 5 "
    f"FRESH h 0 PEERS Polkadot PIN {'AB' * 32} AND grpcs://c/a.B/C HEADER Key hunter2 "
    "AND dns://d/_x.e?type=srv AND icmp://[::1] AND tls://f CERT 7 AND starttls://g:587 AND tcp://h:1"
)
UP = Result(FindingCode.STATUS, 200)


def set_check(book: Driver, line: str) -> object:
    return book.do("FOLLOWER SET svc ENROLL", *shlex.split(line))


def stored(book: Driver) -> Check:
    return book.ledger.terms.of("svc").check


def turn(book: Driver, *results: Result) -> None:
    book.open()
    finding = pack(*combine(results).for_finding(), 0, 0)
    book.close(b"FOUND", msgspec.msgpack.encode(Findings(["svc"], dict.fromkeys((1, 2, 3), finding))))


@pytest.mark.parametrize(
    ("options", "field", "value"),
    [
        ("STATUS '2xx; 401, 500 – 503'", "statuses", "200-299,401,500-503"),
        ("STATUS 200,401", "statuses", "200,401"),
        ("CONNECT 2001:DB8::1", "dialed", ("https", "2001:db8::1", 443, "/")),
        ("CONNECT b.example:8443", "dialed", ("https", "b.example", 8443, "/")),
        (f"PIN {':'.join(['FF'] * 32)}", "pin", "ff" * 32),
        (f"PIN sha256//{'/' * 42}8=", "pin", "ff" * 32),
        ("PIN AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=", "pin", bytes(range(32)).hex()),
        ("AGE t 1h30m", "age", ("t", 5400)),
    ],
)
def test_values_are_taken_as_people_type_them(options: str, field: str, value: object) -> None:
    assert getattr(parse(f"https://a {options}"), field) == value


@pytest.mark.parametrize(
    ("line", "named"),
    [
        *((f"http://a STATUS {each}", "STATUS") for each in ("299-200", "200-", "100-299", "200,hunter2")),
        *((f"http://a CONNECT {each}", "CONNECT") for each in ("b/hunter2", "b:0", "me:hunter2@b", "''")),
        *((each, "dns://server/name") for each in ("dns://a", "dns://a/b?type=AXFR", "dns://u:hunter2@a/b")),
        ("icmp://a:1", "no port"),
        ("grpc://a", "port"),
        ("grpcs://a/b?hunter2", "method"),
        ("https://a PIN hunter2", "SHA-256"),
        (f"https://a INSECURE PIN {'0' * 64}", "leave one out"),
        ("ws://a INSECURE", "ws takes"),
        ("http://a PEERS x", "add FRESH"),
        ("http://a TEXT a TEXT b", "AND"),
        ("tcp://a:1 SEND a SEND b", "twice"),
        ("http://a AND", "followed"),
        ("http://a AND hunter2", "check 2: invalid URL"),
        ("http://a AND KEEPSECRETS http://a", "FOLLOWER SET"),
        ("http://a" + " AND http://a" * 8, "at most 8"),
        ("http://a" + " JSON a == 1" * 9, "at most 8"),
        (f"ws://a SEND {'x' * 3000} AND ws://a SEND {'x' * 3000}", "4096"),
        (" AND ".join(["http://a" + f" JSON {'a' * 250} == {'a' * 250}" * 8] * 5), "16384"),
    ],
    ids=lambda each: each[:40],
)
def test_an_error_names_the_fix_and_no_argument(line: str, named: str) -> None:
    with pytest.raises(RefusedError) as refused:
        parse(line)
    assert named in refused.value.error and "hunter2" not in refused.value.error


def test_every_option_survives_a_snapshot_mongodb_and_its_own_arguments(book: Driver) -> None:
    assert set_check(book, f"CHECK {EVERYTHING}") == "OK"
    check = stored(book)
    assert len(check.endpoints) == 8 and stored(restored(book)) == check
    document = documents._check_document(check)
    assert reading._check(document).secrets_lost and reading._check(document).with_secrets_of(check) == check
    book.ok("FOLLOWER SET svc", *words_keeping_secrets(check))
    assert stored(book) == check
    assert "hunter2" not in f"{document} {book.info('svc')} {book.read('FLEET LIST')} {book.audited()}"
    assert "private" not in str(book.audited())


def test_kept_secrets_follow_their_check_and_go_to_no_other_server(book: Driver) -> None:
    set_check(book, "CHECK https://a/1 HEADER K one AND https://a/2 HEADER K two")
    backup = stored(book)
    assert (
        set_check(book, "KEEPSECRETS CHECK https://a/2 AND https://a/3 AND KEEPSECRETS https://a/1") == "OK"
    )
    assert [dict(each.headers).get("K") for each in stored(book).endpoints] == ["two", None, "one"]
    assert reading._check(documents._check_document(stored(book))).with_secrets_of(backup).secrets_lost
    for other in (
        "https://b/1",
        "wss://a/1",
        "https://a/1 CONNECT b",
        "https://a/1 INSECURE",
        f"https://a/1 PIN {'0' * 64}",
    ):
        assert "KEEPSECRETS" in set_check(book, f"KEEPSECRETS CHECK {other}")
        assert "KEEPSECRETS" in set_check(book, f"CHECK icmp://a AND KEEPSECRETS {other}")


def test_a_service_is_paid_once_and_its_outage_names_the_check_as_it_was(book: Driver) -> None:
    set_check(book, f"CHECK {EVERYTHING}")
    turn(book, *[UP] * 8)
    assert (book.info("svc")["earned"], book.info("svc")["seen"][0]["code"]) == (10, "passed")
    for _ in range(2):
        turn(book, UP, Result(FindingCode.UNMET, join_condition(Fault.WRONG_VALUE, 1)), *[UP] * 6)
    set_check(book, "CHECK icmp://z")
    name, info = "check 2 (wss://b/x), JSON peers >= 5: ", book.info("svc")
    assert (info["health"], info["outages"][0]["code"]) == ("down", "wrong_json")
    assert name in info["why"] and name in book.json("FLEET LIST")["followers"][0]["why"]
    for _ in range(12):
        turn(book, UP)
    assert name in restored(book).info("svc")["outages"][0]["reason"]


def test_a_large_lag_is_not_taken_for_a_position(book: Driver) -> None:
    set_check(book, "CHECK http://a FRESH h 1")
    turn(book, Result(FindingCode.STALE, 5000))
    assert book.info("svc")["seen"][0]["saw"].startswith("stale: 5000 ")
    set_check(book, "CHECK http://a AND http://b FRESH h 1")
    turn(book, UP, Result(FindingCode.STALE, 5000))
    assert book.info("svc")["seen"][0]["saw"].startswith("check 2 (http://b): stale: 4095 or more")


@under_rules(9)
@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("ws://a", "invalid URL: use http://host/path or https://host/path or tcp://host:port"),
        ("http://a JSON a == 1 JSON b == 1", "JSON is given twice: a check takes it once"),
        ("http://a STATUS", "invalid option 'STATUS': use STATUS n"),
        *(
            (
                f"tcp://a:1 {each}",
                "invalid option after the URL (quote a value that has spaces): tcp takes SEND, TEXT, WITHIN",
            )
            for each in ("CONNECT b", "AND tcp://b:1")
        ),
    ],
)
def test_version_9_keeps_its_errors(book: Driver, line: str, error: str) -> None:
    assert set_check(book, f"CHECK {line}") == book.do(f"FOLLOWER CHECK svc {line}") == f"ERR {error}"


def test_tls_takes_send_and_text_since_rules_11() -> None:
    words = [b"SEND", b"a", b"TEXT", b"b"]
    assert parse_check(b"tls://a", words, 11) == Check("tls://a", send="a", text="b")
    with pytest.raises(RefusedError, match=r"tls takes CERT, CONNECT, INSECURE, PIN, WITHIN$"):
        parse_check(b"tls://a", words, 10)
