"""FOLLOWER CHECK and FOLLOWER INFO on the client port: early errors, and who sees what."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import hiredis
import pytest

import super_node.server.raft_commands  # noqa: F401  # describes RAFT BACKUP
from super_node.runtime.rules import NEWEST
from super_node.security.users import Users
from tests.clients.clients_support import Harness, Wire, resp
from tests.support.policy import members_json, policy_json

PASSWORD = "a-secret-of-some-length"
CHECKS = (
    "FOLLOWER CHECK web https://me:hunter2@a/ü?key=private BODY private\r\n HEADER Key hunter2 JSON a == 1",
    "FOLLOWER CHECK tcp tcp://a:1 SEND private "
    "AND ws://a/?key=private SEND private SEND private HEADER Key hunter2",
)


def ask(wire: Wire, *lines: str) -> list[Any]:
    wire.send(b"".join(resp(*line.encode().split(b" ")) for line in lines))
    reader, replies = hiredis.Reader(encoding="utf-8"), []
    while len(replies) < len(lines):
        if (reply := reader.gets()) is False:
            data = wire.sock.recv(65536)
            assert data
            reader.feed(data)
        else:
            replies.append(reply)
    return replies


def with_ledger(harness: Harness) -> Harness:
    term = [b"~TERM", b"1", policy_json(), members_json()]
    harness.backend.apply([[b"~RULES", b"%d" % NEWEST], term])
    assert ask(harness.connect(), *CHECKS) == ["OK", "OK"]
    return harness


@pytest.fixture
def with_users(make_harness: Callable[..., Harness], tmp_path: Path) -> Harness:
    lines = f"user default on nopass ~* +@all -raft|backup\nuser admin on >{PASSWORD} ~* +@all\n"
    (tmp_path / "users").write_text(f"{lines}user one on >{PASSWORD} ~follower:one +@all\n")
    return with_ledger(make_harness(users=Users(str(tmp_path / "users"))))


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize(
    "lines",
    [
        ["follower info web", "FOLLOWER INFO tcp", "FOLLOWER INFO nobody"],
        ["SET a private?", "FOLLOWER INFO web"],
        ["once s 1 Follower Info web"] * 2,
        [
            "MULTI",
            "PING",
            "FOLLOWER INFO nobody",
            "SET a b",
            "FOLLOWER INFO web",
            "FOLLOWER INFO tcp",
            "EXEC",
        ],
    ],
    ids=["read", "logged", "once", "multi"],
)
def test_private_parts_are_shown_only_after_a_login(
    with_users: Harness, protocol: int, lines: list[str]
) -> None:
    anybody, default, admin = (
        str(ask(with_users.connect(), f"HELLO {protocol}{login}", *lines)[1:])
        for login in ("", " AUTH default anything", f" AUTH admin {PASSWORD}")
    )
    assert "?key=private" in admin and "hunter2" not in admin
    assert (
        anybody
        == default
        == admin.replace("key=private", "…").replace("private\\r\\n", "…").replace("private", "…")
    )


@pytest.mark.parametrize("has_users", [False, True])
def test_a_client_that_may_take_a_backup_sees_the_query(
    make_harness: Callable[..., Harness], tmp_path: Path, has_users: bool
) -> None:
    (tmp_path / "users").write_text("user default on nopass ~* +@all\n")
    harness = make_harness(users=Users(str(tmp_path / "users") if has_users else None))
    reply = str(ask(with_ledger(harness).connect(), "FOLLOWER INFO web"))
    assert "?key=private" in reply and "hunter2" not in reply


@pytest.mark.parametrize("option", ["JSON $[ == 1", "FRESH $..[ 1", "AGE $[ 1"])
def test_an_invalid_path_does_not_reach_the_log(harness: Harness, option: str) -> None:
    wire, line = with_ledger(harness).connect(), f"FOLLOWER CHECK web http://a {option}"
    logged = len(harness.backend.logged)
    plain, once, _, queued, executed = map(str, ask(wire, line, f"ONCE s 1 {line}", "MULTI", line, "EXEC"))
    assert plain == once == queued and plain.startswith(f"ERR {option.split()[0]} has an invalid JSONPath")
    assert executed.startswith("EXECABORT") and len(harness.backend.logged) == logged


def test_off_removes_a_check(harness: Harness) -> None:
    with_ledger(harness)
    assert ask(harness.connect(), "FOLLOWER CHECK web OFF", "ONCE s 1 follower check tcp off") == ["OK", "OK"]
    terms = harness.backend.machine.ledger.terms
    assert [terms.of("web").check, terms.of("tcp").check] == [None, None]


def test_a_url_before_the_name_is_explained(harness: Harness) -> None:
    [reply] = ask(with_ledger(harness).connect(), "FOLLOWER CHECK http://a/ web")
    assert "give the follower's name first" in str(reply)


def test_a_repeated_option_is_not_logged(harness: Harness) -> None:
    wire = with_ledger(harness).connect()
    logged = len(harness.backend.logged)
    assert "twice" in str(ask(wire, "FOLLOWER CHECK web http://a" + " TEXT b" * 5))
    assert len(harness.backend.logged) == logged


def test_no_error_or_log_repeats_a_secret(
    with_users: Harness, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("super_node.clients.connection.SLOW_S", 0.0)
    wire, line = with_users.connect(), CHECKS[0]
    mistyped = [line.replace("FOLLOWER", "FOLOWER"), line.replace(" web", ""), line.replace("CHECK web ", "")]
    replies = [ask(wire, each) for each in (line, f"ONCE s 1 {line}", *mistyped, f"ONCE s 2 {mistyped[0]}")]
    replies += ask(wire, "MULTI", line, "EXEC", f"AUTH one {PASSWORD}", mistyped[1])
    wire.send(resp(line.encode()))
    slow, refused = ask(with_users.connect(), "SLOWLOG GET -1", "ACL LOG")
    assert ["FOLLOWER", "CHECK"] in [each[3] for each in slow] and refused
    assert "hunter2" not in f"{replies} {wire.line()!r} {slow} {refused} {caplog.text}"


@pytest.mark.parametrize(
    ("check", "fix"),
    [
        ("http://a TEXT ready TEXT synced", "AND"),
        ("http://a STATUS 200 STATUS 204", "twice"),
        ("http://a TEXT ", "empty"),
        ("http://a JSON version >= 1.10.0", "=="),
        ("http://a FRESH height 5", "PEERS"),
        ("http://a AND tcp://10.0.0.1:22", "checks.networks"),
        ("http://a/v2/__secret__", "{secret:"),
    ],
)
def test_a_check_that_would_be_misread_or_never_run_is_refused(
    harness: Harness, check: str, fix: str
) -> None:
    wire = with_ledger(harness).connect()
    replies = ask(wire, f"FOLLOWER CHECK new {check}", f"FOLLOWER SET new ENROLL CHECK {check}")
    assert all(isinstance(reply, hiredis.ReplyError) and fix in str(reply) for reply in replies)
    assert "NOFOLLOWER" in str(ask(wire, "FOLLOWER INFO new"))


def test_a_proposed_url_with_a_hidden_secret_is_left_to_the_operator(harness: Harness) -> None:
    (reply,) = ask(with_ledger(harness).connect(), "REQUEST URL r1 web http://a/v2/__secret__")
    assert "operator" in str(reply) and "{secret:" not in str(reply)


def test_only_a_service_or_its_owner_can_report(make_harness: Callable[..., Harness], tmp_path: Path) -> None:
    keys = {"admin": "*", "service": "follower:web", "relay": "follower:w*", "ann": "owner:ann"}
    lines = [f"user {name} on >{PASSWORD} ~{pattern} +@all" for name, pattern in keys.items()]
    (tmp_path / "users").write_text("\n".join(["user default on nopass ~* +@all", *lines]))
    harness = with_ledger(make_harness(users=Users(str(tmp_path / "users"))))
    assert ask(harness.connect(), "OWNER SET ann NAME Ann", "FOLLOWER SET web OWNER ann") == ["OK", "OK"]

    refused = []
    for user in ("default", *keys):
        report = "FOLLOWER REPORT web 1 data"
        _, *replies = ask(harness.connect(), f"AUTH {user} {PASSWORD}", report, f"ONCE s 1 {report}")
        refused += [user for reply in replies if str(reply).startswith("NOPERM")]
    assert refused == ["admin", "admin"]
