"""The parser of FOLLOWER CHECK: URLs, options, secrets, and rules version 8."""

from __future__ import annotations

import re
import shlex
from typing import Any
from urllib.parse import unquote

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from super_node.commands import RefusedError
from super_node.ledger import versioned
from super_node.ledger.enrollment import services
from super_node.ledger.measurement.check_options import OPTIONS
from super_node.ledger.measurement.check_parser import parse_check, parse_check_8
from super_node.ledger.measurement.check_types import TYPES, Check
from super_node.ledger.state import InvariantError
from super_node.runtime.rules import Rules
from tests.ledger.ledger_driver import Driver
from tests.ledger.test_snapshot import restored
from tests.support.examples import examples

SECRET = "hunter2"
fuzz = settings(max_examples=examples(200), deadline=None)


def parse(line: str) -> Check:
    url, *options = (word.encode(errors="surrogateescape") for word in shlex.split(line))
    return parse_check(url, options)


@pytest.mark.parametrize(
    ("typed", "url", "credentials"),
    [
        ("https://Bäckerei.example/menü?q=ä", "https://Bäckerei.example/menü?q=ä", None),
        (" http://a/two words ", "http://a/two words", None),
        ("http://a/#/status?x@y", "http://a/", None),
        ("http://a#x", "http://a", None),
        ("http://a/@me?to=x@y", "http://a/@me?to=x@y", None),
        ("http://a?to=x@y", "http://a?to=x@y", None),
        ("http://me:p@ss:ä%41%@[::1]:8/@", "http://[::1]:8/@", "me:p%40ss%3A%C3%A4%41%25"),
        ("http://token@a", "http://a", "token:"),
        ("http://:key@a", "http://a", ":key"),
        ("http://@a", "http://a", None),
    ],
)
def test_a_url_is_taken_as_a_browser_shows_it(typed: str, url: str, credentials: str | None) -> None:
    assert parse_check(typed.encode(), []) == Check(url, credentials=credentials)


def test_only_ascii_letters_of_a_host_are_folded() -> None:
    assert parse("HTTPS://BÄR.Example/Ü").target == ("https", "bÄr.example", 443, "/Ü")


@pytest.mark.parametrize(
    ("options", "fields"),
    [
        ("method put body 'ä\r\n\t'", {"method": "PUT", "body": "ä\r\n\t"}),
        ("HEADER A ' 1 2 ' STATUS 200 HEADER b ü", {"headers": (("A", "1 2"), ("b", "ü")), "status": 200}),
        ("JSON $.a >= 0x10 FRESH b 0", {"json": ("$.a", ">=", "0x10"), "fresh": ("b", 0)}),
        ("REDIRECTS 10 TEXT TEXT", {"redirects": 10, "text": "TEXT"}),
        ("REDIRECTS 0 STATUS 301", {"status": 301}),
        ("HEADER a b BODY " + "x" * 4094, {"headers": (("a", "b"),), "body": "x" * 4094}),
    ],
    ids=range(6),
)
def test_options_set_their_fields(options: str, fields: dict[str, Any]) -> None:
    assert parse(f"http://a {options}") == Check("http://a", **fields)


def test_tcp_sends_and_expects_text() -> None:
    assert parse("tcp://a:1 SEND 'PING\r\n' TEXT PONG") == Check("tcp://a:1", text="PONG", send="PING\r\n")


@pytest.mark.parametrize(
    ("line", "named"),
    [
        *(
            (url, "URL")
            for url in ("tcp://me:hunter2@a:1", "http://me:hunter2/x@a", "http://me:hunter2%0a@a")
        ),
        *((url, "URL") for url in ("'http://a\\@b'", "'http://a b/'", "http://a/\udcff", "http://a/\x85")),
        ("http://a STATUS 200 status 200", "STATUS"),
        ("http://a REDIRECTS 0 REDIRECTS 1", "REDIRECTS"),
        ("http://a REDIRECTS 11", "REDIRECTS"),
        ("http://a REDIRECTS 1 STATUS 302", "REDIRECTS"),
        *(
            (f"http://a {option} ''", option)
            for option in ("TEXT", "BODY", "METHOD", "HEADER a", "JSON a ==")
        ),
        ("http://a HEADER Key hunter2 HEADER kEY hunter2", "HEADER"),
        ("http://a HEADER Authorization Bearer hunter2", "HEADER"),
        ("http://a HEADER 'Key: hunter2' WITHIN 5", "HEADER"),
        ("http://a HEADER Key 'hunter2\r\nHost: b'", "HEADER"),
        ("http://a HEADER 'Key\n' hunter2", "HEADER"),
        ("http://a HEADER Content-Length 1", "HEADER"),
        ("http://a HEADER hunter2", "HEADER"),
        ("http://me:hunter2@a HEADER authorization hunter2", "HEADER"),
        ("http://a " + " ".join(f"HEADER h{n} hunter2" for n in range(9)), "HEADER"),
        ("http://a HEADER a b BODY " + "x" * 4095, "BODY"),
        ("http://a BODY \udcff", "BODY"),
        ("http://a METHOD CONNECT", "METHOD"),
        *(
            (f"http://a METHOD HEAD {each}", "HEAD")
            for each in ("TEXT a", "BODY a", "JSON a == 1", "FRESH a 1")
        ),
        ("http://a JSON a = 1", "JSON"),
        ("http://a FRESH a -1", "FRESH"),
        ("http://a SEND a", "SEND"),
        ("tcp://a:1 BODY a", "BODY"),
    ],
    ids=lambda value: ascii(value[:50]),
)
def test_an_error_names_the_option_and_repeats_no_secret(line: str, named: str) -> None:
    with pytest.raises(RefusedError, match=f"^ERR .*{named.split()[0]}") as refused:
        parse(line)
    assert SECRET not in refused.value.error


def test_a_url_in_place_of_the_name_is_not_repeated(book: Driver) -> None:
    reply = str(book.do("FOLLOWER CHECK", f"http://me:{SECRET}@a/", "STATUS", 200))
    assert reply.startswith("ERR") and SECRET not in reply


def test_secrets_are_in_the_snapshot_but_in_no_reply_or_error(book: Driver) -> None:
    book.ok("FOLLOWER CHECK", "a", f"http://me:{SECRET}@a/", "HEADER", "Key", SECRET, "FRESH", "n", 2)
    terms, shown = book.ledger.terms.of("a"), book.info("a")["check"]
    assert (shown["url"], shown["headers"], shown["credentials"]) == ("http://a/", ["Key"], 1)
    assert restored(book).ledger.terms.of("a") == terms
    with pytest.raises(InvariantError) as error:
        versioned.downgrade(terms, Rules.HEALTH_CHECKS)
    assert SECRET not in f"{book.info('a')} {terms} {error.value}"


def test_a_check_without_its_secrets_is_not_probed_until_it_is_set_again(book: Driver) -> None:
    words = ("FOLLOWER CHECK", "a", "http://a", "HEADER", "Key", SECRET)
    book.ok(*words)
    terms = book.ledger.terms.of("a")
    lost = msgspec.structs.replace(terms.check, headers=(("Key", ""),), secrets_lost=True)
    book.ledger.terms.put(msgspec.structs.replace(terms, check=lost))
    book.open()
    assert services.to_test(book.ledger, book.ledger.intervals.open) == {}
    book.close()
    assert (book.info("a")["check"]["secrets_lost"], book.info("a")["balance"]) == (1, 0)
    book.ok(*words)
    book.open()
    assert services.to_test(book.ledger, book.ledger.intervals.open)["a"].headers == (("Key", SECRET),)


# --- Any input ---

PIECES = [*"aZ1_-.:/?#@[]% \\\n\x7fä\x85", "::1", ":80", "a" * 63]
urls = st.builds(
    lambda scheme, rest: (scheme + "".join(rest)).encode(),
    st.sampled_from(["http://a", "HTTPS://", "https://a", "tcp://a:1", "ftp://", ""]),
    st.lists(st.sampled_from(PIECES), max_size=5),
)
values = st.sampled_from([b"", b"1", b"200", b"HEAD", b"==", b"a", b"a\r\nb"]) | st.binary(max_size=4)
options = st.lists(
    st.sampled_from(sorted(OPTIONS)).flatmap(
        lambda name: st.tuples(st.just(name.encode()), *[values] * len(OPTIONS[name].values))
    )
    | st.tuples(values),
    max_size=3,
).map(lambda groups: [word for group in groups for word in group])


@fuzz
@given(urls | st.binary(max_size=12), options)
def test_any_input_is_refused_or_gives_a_check_that_is_safe_to_send(url: bytes, words: list[bytes]) -> None:
    try:
        check = parse_check(url, words)
    except RefusedError as refused:
        assert refused.error.startswith("ERR ") and refused.error.isascii() and refused.error.isprintable()
        return
    scheme, host, port, path = check.target
    assert scheme in TYPES and 1 <= port <= 65535 and "@" not in host and "#" not in path
    assert not re.search(r"[\x00-\x1f\x7f]", check.url + "".join(map("".join, check.headers)))
    assert msgspec.msgpack.decode(msgspec.msgpack.encode(check), type=Check) == check


@fuzz
@given(st.lists(st.sampled_from("aZ09 @:+&=[]'~ä€😀"), max_size=8).map("".join))
def test_a_password_survives_and_stays_out_of_the_url(password: str) -> None:
    check = parse_check(f"https://me:{password}@a/".encode(), [])
    user, escaped = str(check.credentials).split(":")
    assert (check.url, user, unquote(escaped)) == ("https://a/", "me", password)


# --- Rules version 8 ---

URL_OF_0_8_0 = re.compile(
    rb"(https?|tcp)://(\[[0-9a-f:.]{2,45}\]|[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63})*\.?)(:[0-9]{1,5})?"
    rb"([/?][!\"$-~]*)?",
    re.IGNORECASE,
)
INVALID_URL_8 = (
    "ERR invalid URL: http://host/path, https://host/path or tcp://host:port wanted, "
    "in ASCII, without user, spaces or #"
)


@fuzz
@given(urls)
def test_version_8_takes_the_urls_of_its_release_and_they_keep_their_meaning(url: bytes) -> None:
    try:
        check = parse_check_8(url, [])
    except RefusedError as refused:
        assert (refused.error == INVALID_URL_8) == (URL_OF_0_8_0.fullmatch(url) is None)
    else:
        assert URL_OF_0_8_0.fullmatch(url) and parse_check(url, []) == check


@pytest.mark.parametrize(
    ("line", "reply"),
    [
        (
            "a http://a BODY x",
            "ERR invalid option 'BODY': http takes STATUS, TEXT, WITHIN, each with a value",
        ),
        ("a tcp://a:1 text x", "ERR invalid option 'text': tcp takes WITHIN, each with a value"),
        ("a http://me:x@a", INVALID_URL_8),
        ("a http://a STATUS 1", "ERR STATUS (200 to 599) is not an integer or out of range"),
        (
            "? http://a" + " TEXT x" * 4 + " TEXT",
            "ERR use FOLLOWER CHECK name url [STATUS n] [TEXT text] [WITHIN ms] [CERT days]",
        ),
        (
            "/ http://a",
            "ERR invalid follower id '/': 1 to 64 of A-Z a-z 0-9 _ . : - wanted, other than . and ..",
        ),
    ],
)
def test_version_8_keeps_its_errors(book: Driver, line: str, reply: str) -> None:
    book.rules = Rules.HEALTH_CHECKS
    assert book.do("FOLLOWER CHECK", *line.split()) == reply


def test_version_8_keeps_the_last_of_repeated_options_and_its_fields(book: Driver) -> None:
    book.rules = Rules.HEALTH_CHECKS
    book.ok("FOLLOWER CHECK", "a", "http://a", "STATUS", 200, "TEXT", "x", "STATUS", 301, "TEXT", "")
    assert [*book.info("a")["check"].items()] == [
        *(
            ("url", "http://a"),
            ("status", 301),
            ("text", None),
            ("within_ms", None),
            ("certificate_days", None),
        )
    ]


@pytest.mark.parametrize("options", [("STATUS", 200, "STATUS", 301), ("TEXT", "", "STATUS", 301)])
def test_only_version_9_rejects_what_version_8_accepts(book: Driver, options: tuple[Any, ...]) -> None:
    book.rules = Rules.CHECK_OPTIONS
    assert str(book.do("FOLLOWER CHECK", "a", "http://a", *options)).startswith("ERR")
    book.rules = max(Rules)
    book.ok("FOLLOWER CHECK", "a", "http://a", *options)
    assert book.ledger.terms.of("a").check == Check("http://a", status=301)
    assert "twice" in str(book.do("FOLLOWER CHECK", "a", "http://a", "BODY", "x", "BODY", "y"))
