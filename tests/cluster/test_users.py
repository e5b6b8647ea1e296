"""The cluster's users on three nodes, of which one may be behind the log."""

from __future__ import annotations

import base64
import http.client
import json
import logging
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

import super_node.clients.connection
from super_node import RaftNode
from super_node.runtime.rules import NEWEST
from super_node.security.rights import hash_of
from super_node.settings.keys import LimitSettings
from tests.support.asking import Arguments, connect, pack, read_replies, word
from tests.support.loop import loop_of
from tests.support.nodes import Nodes, through
from tests.support.waiting import eventually

pytestmark = pytest.mark.process

SECRET, OTHER = "a-secret-of-some-length", "another-secret-of-length"
FILE = f"user default off\nuser admin on >{SECRET} ~* &* +@all\n"
EVERYTHING = ("on", f">{SECRET}", "~*", "&*", "+@all")


@contextmanager
def nodes_with_users(directory: Path, election_timeout_ms: list[int]) -> Iterator[Nodes]:
    (directory / "users.acl").write_text(FILE)
    raft = {"election_timeout_ms": election_timeout_ms, "ping_interval_ms": election_timeout_ms[0] // 2}
    nodes = Nodes(directory, security={"users_file": str(directory / "users.acl")}, raft=raft)
    try:
        nodes.start()
        nodes.elect()
        eventually(
            lambda: all(loop_of(node).machine.rules == NEWEST for node in nodes.by_id.values()),
            "the rules",
            20,
        )
        yield nodes
    finally:
        nodes.stop()


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    """Requests time out quickly, because some tests wait for that."""
    with nodes_with_users(tmp_path_factory.mktemp("users"), [400, 500]) as nodes:
        yield nodes


@pytest.fixture
def patient_nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Nodes]:
    """No request times out and no election begins, however long a command keeps a node busy."""
    # The last leader to stop would wait one election timeout for a successor.
    monkeypatch.setattr(RaftNode, "_hand_over", lambda _node: None)
    with nodes_with_users(tmp_path, [50_000, 60_000]) as nodes:
        yield nodes


def say(node: RaftNode, user: str, *commands: Any, secret: str = SECRET) -> list[Any]:
    """The replies to the login and to the commands."""
    return through(node, ("AUTH", user, secret), *commands)


def admin(node: RaftNode, *words: str) -> Any:
    return say(node, "admin", words)[1]


def ask(sock: socket.socket, *commands: Arguments) -> list[Any]:
    sock.sendall(pack(*commands))
    return read_replies(sock, len(commands))


def logged_in(node: RaftNode, user: str) -> socket.socket:
    sock = connect(node.member.client_port)
    assert ask(sock, ("AUTH", user, SECRET)) == [b"OK"]
    return sock


def page(node: RaftNode, path: str, user: str) -> int:
    connection = http.client.HTTPConnection("127.0.0.1", node.member.http_port, timeout=10)
    try:
        basic = base64.b64encode(f"{user}:{SECRET}".encode()).decode()
        connection.request("GET", path, headers={"Authorization": f"Basic {basic}"})
        return connection.getresponse().status
    finally:
        connection.close()


@contextmanager
def behind(node: RaftNode) -> Iterator[None]:
    """The node takes part in Raft and passes commands on, but applies nothing: as after a restart."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(loop_of(node).parts.applier, "advance", lambda: False)
        yield


def test_a_login_works_on_every_node_right_after_the_ok(nodes: Nodes) -> None:
    every = list(nodes.by_id.values())
    for number in range(12):
        name, here, there = f"new-{number}", every[number % 3], every[number // 3 % 3]
        assert admin(here, "ACL", "SETUSER", name, *EVERYTHING) == b"OK"
        assert say(there, name, ("ACL", "WHOAMI")) == [b"OK", name.encode()]
        assert admin(here, "ACL", "SETUSER", name, "resetpass", f">{OTHER}") == b"OK"
        assert word(say(there, name)[0]) == "WRONGPASS"
        assert word(through(there, ("HELLO", "2", "AUTH", name, OTHER))[0]) == "ok"
        replies = say(there, "admin", ("ACL", "DELUSER", name), ("ACL", "GETUSER", name), ("ACL", "USERS"))
        assert replies[1:3] == [1, None]
        assert name.encode() not in replies[3]


@pytest.mark.parametrize("where", ["leader", "follower"])
def test_its_commands_work_as_those_of_a_user_of_the_file(nodes: Nodes, where: str) -> None:
    node, key = nodes.leader() if where == "leader" else nodes.others()[0], f"app:{where}"
    rights = ("~app:*", "+@read", "+@write", "+@transaction", "+ping")
    assert admin(node, "ACL", "SETUSER", "app", "on", f">{SECRET}", *rights) == b"OK"
    once = ("ONCE", where, "1", "INCR", key)
    with logged_in(node, "app") as sock:
        assert ask(sock, ("SET", key, 1), ("GET", key), ("PING",), once, once) == [b"OK", b"1", b"PONG", 2, 2]
        assert ask(sock, ("WATCH", key), ("MULTI",), ("INCR", key), ("PING",), ("EXEC",))[-1] == [3, b"PONG"]
        assert ask(sock, ("GET", key)) == [b"3"]
        assert {*map(word, ask(sock, ("GET", "b"), ("FLUSHALL",), ("ACL", "SETUSER", "app", "~*")))} == {
            "NOPERM"
        }
    assert admin(node, *once) == 4, "sessions are each user's own"
    line = f"user app on #{hash_of(SECRET)} ~app:* resetchannels -@all +@read +@write +@transaction +ping"
    assert line.encode() in admin(node, "ACL", "LIST")


@pytest.mark.parametrize("change", [("DELUSER", "ann"), ("SETUSER", "ann", "resetpass", f">{OTHER}")])
def test_a_change_ends_connections_and_subscriptions_everywhere(nodes: Nodes, change: Any) -> None:
    for name in ("ann", "bob"):
        admin(nodes.leader(), "ACL", "SETUSER", name, "reset", *EVERYTHING)
    socks = [logged_in(node, "ann") for node in nodes.by_id.values() for _ in range(2)]
    for sock in socks[::2]:
        ask(sock, ("SUBSCRIBE", "quiet"))
    with logged_in(nodes.others()[0], "bob") as bob:
        admin(nodes.leader(), "ACL", "SETUSER", "bob", "on")  # changes nothing
        admin(nodes.leader(), "ACL", *change)
        for sock in socks:
            with sock:
                assert sock.recv(100) == b""
        assert ask(bob, ("DBSIZE",))[0] >= 0


def test_a_node_that_is_behind_lets_no_deleted_user_do_anything(nodes: Nodes) -> None:
    leader, node = nodes.leader(), nodes.others()[0]
    admin(leader, "ACL", "SETUSER", "old", *EVERYTHING)
    admin(leader, "SET", "kept", "value")
    socks = [logged_in(node, "old") for _ in range(5)]
    with behind(node):
        assert admin(leader, "ACL", "DELUSER", "old") == 1
        writes = [("SET", "kept", "x"), ("GET", "kept"), ("ACL", "SETUSER", "old", *EVERYTHING)]
        assert {*map(word, ask(socks[0], *writes))} == {"NOAUTH"}
        assert word(ask(socks[0], ("MULTI",), ("DEL", "kept"), ("EXEC",))[-1]) == "NOAUTH"
        socks[1].sendall(pack(("GET", "kept")))
        socks[2].sendall(pack(("RAFT", "TRANSFER")))
        socks[3].sendall(pack(("ACL", "LIST")))
        assert word(say(node, "old")[0]) == "CLUSTERDOWN"
        assert [word(read_replies(sock, 1)[0]) for sock in socks[1:4]] == ["CLUSTERDOWN"] * 3
        assert page(node, "/status", "old") == 503
        assert page(node, "/status", "admin") == 200
        assert b"admin" in admin(node, "ACL", "USERS"), "the file's users get in, and may ask"
        socks[4].sendall(pack(("GET", "last")))

        def waiting() -> list[Any]:
            return [
                each.commands for _, reads in [*loop_of(node).router.reads.confirmed] for each in [*reads]
            ]

        eventually(lambda: [[b"GET", b"last"]] in waiting(), "a read that waits for the machine")
    assert word(read_replies(socks[4], 1)[0]) in ("NOAUTH", "CLUSTERDOWN")
    for sock in socks:
        with sock:
            assert sock.recv(100) == b""
    assert admin(leader, "GET", "kept") == b"value"
    assert word(say(node, "old")[0]) == "WRONGPASS"


def test_a_node_that_is_behind_lets_no_deleted_user_publish(nodes: Nodes) -> None:
    leader, node = nodes.leader(), nodes.others()[0]
    admin(leader, "ACL", "SETUSER", "loud", *EVERYTHING)
    with logged_in(node, "loud") as sock, logged_in(leader, "admin") as listener:
        ask(listener, ("SUBSCRIBE", "news"))
        assert ask(sock, ("PUBLISH", "news", "before")) == [0]
        with behind(node):
            admin(leader, "ACL", "DELUSER", "loud")
            assert word(ask(sock, ("PUBLISH", "news", "after"))[0]) == "CLUSTERDOWN"
            assert admin(node, "PUBLISH", "news", "of the file") == 0
            assert [message[2] for message in read_replies(listener, 2)] == [b"before", b"of the file"]


def test_a_node_that_is_behind_describes_only_the_files_users(nodes: Nodes) -> None:
    node = nodes.others()[0]
    with behind(node):
        admin(nodes.leader(), "ACL", "SETUSER", "late", *EVERYTHING)
        asked = [("ACL", "GETUSER", "late"), ("ACL", "DRYRUN", "late", "PING")]
        asked += [("ACL", "GETUSER", "admin"), ("ACL", "DRYRUN", "admin", "PING")]
        assert [*map(word, say(node, "admin", *asked))] == ["ok", "CLUSTERDOWN", "CLUSTERDOWN", "ok", "ok"]


@pytest.mark.parametrize("login", [("HELLO", "9", "AUTH", "x", "y"), ("AUTH", "x", "y", "z")])
def test_who_does_not_log_in_has_the_leader_asked_only_a_few_times(nodes: Nodes, login: Arguments) -> None:
    with connect(nodes.others()[0].member.client_port) as sock:
        sock.sendall(pack(*[login, ("RESET",)] * 50, ("QUIT",)))
        assert 3 <= sock.makefile("rb").read().count(b"+RESET") <= 10


def test_reset_ends_a_login_and_another_may_follow_any_number_of_times(nodes: Nodes) -> None:
    node = nodes.others()[0]
    admin(node, "ACL", "SETUSER", "pooled", *EVERYTHING)
    again = [("RESET",), ("SET", "a", "1"), ("AUTH", "pooled", SECRET), ("SET", "a", "1")]
    assert [*map(word, say(node, "pooled", *again * 20))] == ["ok", *["ok", "NOAUTH", "ok", "ok"] * 20]


def test_once_counts_once_though_its_user_has_changed(nodes: Nodes) -> None:
    leader, node = nodes.leader(), nodes.others()[0]
    first, second = (("ONCE", "s", number, "INCR", "changed") for number in "12")
    admin(leader, "ACL", "SETUSER", "eve", *EVERYTHING)
    with logged_in(node, "eve") as sock:
        assert ask(sock, first) == [1]
        with behind(node):
            admin(leader, "ACL", "SETUSER", "eve", "resetpass", f">{OTHER}")
            assert [*map(word, ask(sock, first, second))] == ["NOAUTH"] * 2
    assert say(node, "eve", first, second, second, secret=OTHER) == [b"OK", 1, 2, 2]


def test_its_requests_may_be_as_large_as_those_of_a_user_of_the_file(patient_nodes: Nodes) -> None:
    leader = patient_nodes.leader()
    name, most = "n" * 64, LimitSettings().max_request_bytes
    admin(leader, "ACL", "SETUSER", name, *EVERYTHING)
    value = "x" * (most - len(pack(("SET", "large", "x" * 1_000_000))) + 1_000_000)
    assert len(pack(("SET", "large", value))) == most
    many = ("DEL", *[""] * (most // 6 - 5))
    for node in (leader, patient_nodes.others()[0]):
        replies = say(node, name, ("SET", "large", value), ("STRLEN", "large"), many)
        assert replies == [b"OK", b"OK", len(value), 0]
        assert word(say(node, name, ("SET", "large", value + "x"))[1]) == "ERR"


def test_over_http_a_follower_sees_its_own_page_alone(nodes: Nodes) -> None:
    leader, node = nodes.leader(), nodes.others()[0]
    admin(leader, "FOLLOWER", "JOIN", "w-1", "1.0")
    admin(leader, "ACL", "SETUSER", "w-1", "on", f">{SECRET}", "~follower:w-1", "+@followers")
    paths = ("/f/w-1", "/api/v1/followers/w-1", "/f/w-2", "/")
    assert [page(node, path, "w-1") for path in paths] == [200, 200, 403, 403]
    admin(leader, "ACL", "DELUSER", "w-1")
    assert page(node, "/f/w-1", "w-1") == 401


@pytest.mark.parametrize("rights", ["~* +@write +@read +acl", "~app:* +@all", "~* +@all -@admin"])
def test_only_admins_of_everything_change_users(nodes: Nodes, rights: str) -> None:
    node = nodes.leader()
    admin(node, "ACL", "SETUSER", "low", "reset", "on", f">{SECRET}", *rights.split())
    replies = say(node, "low", ("ACL", "SETUSER", "low", "+@all"), ("ACL", "DELUSER", "app"))
    assert [*map(word, replies)] == ["ok", "NOPERM", "NOPERM"]


def test_the_file_has_the_last_word_on_its_names(nodes: Nodes) -> None:
    node, other = nodes.others()
    for words in (("SETUSER", "admin", "off"), ("DELUSER", "nobody", "admin"), ("SETUSER", "default", "on")):
        assert "users file" in str(admin(node, "ACL", *words))
    admin(node, "ACL", "SETUSER", "both", *EVERYTHING)
    file = nodes.cluster.directory / "users.acl"
    with logged_in(node, "both") as sock:
        file.write_text(f"{FILE}user both on >{OTHER}\n")
        assert admin(node, "ACL", "LOAD") == b"OK"
        assert sock.recv(100) == b""
    assert [word(say(each, "both")[0]) for each in (node, other)] == ["WRONGPASS", "ok"]
    assert admin(node, "ACL", "USERS").count(b"both") == 1
    file.write_text(FILE)
    admin(node, "ACL", "LOAD")
    assert say(node, "both") == [b"OK"]


def test_no_secret_is_kept_or_shown(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    monkeypatch.setattr(super_node.clients.connection, "SLOW_S", 0.0)
    secret, shown = "never to be seen anywhere", []
    setuser = ("ACL", "SETUSER", "shy", "on", f">{secret}")
    admin(nodes.leader(), "ACL", "SETUSER", "boss", *EVERYTHING)
    for node in (nodes.leader(), nodes.others()[0]):
        for user in ("admin", "boss"):
            wrong = [(*setuser, "+nosuch"), (*setuser, secret), ("ACL", "SETUSER", f">{secret}")]
            wrong += [("ONCE", "s", "1", *setuser), ("ACL", "DELUSER", f">{secret}")]
            replies = say(node, user, *wrong, ("MULTI",), setuser, ("EXEC",))
            assert [*map(word, replies)] == ["ok", *["ERR"] * 5, "ok", "ERR", "EXECABORT"]
            assert say(node, user, setuser) == [b"OK"] * 2
            assert say(node, "shy", secret=secret) == [b"OK"]
            assert say(node, user, ("ACL", "SETUSER", "shy", f"<{secret}")) == [b"OK"] * 2
            shown += replies
        slow = admin(node, "SLOWLOG", "GET", "-1")
        assert [b"ACL", b"SETUSER", b"shy"] in [each[3] for each in slow]
        shown += [
            slow,
            admin(node, "ACL", "LOG"),
            admin(node, "ACL", "LIST"),
            admin(node, "RAFT", "SNAPSHOT"),
        ]
    stored = b"".join(path.read_bytes() for path in nodes.cluster.directory.glob("data/*/*.s*[gp]"))
    assert hash_of(secret).encode() in stored
    assert secret.encode() not in stored
    assert secret not in repr(shown) + caplog.text


def test_without_a_users_file_no_user_is_made(tmp_path: Path) -> None:
    alone = Nodes(tmp_path, 1)
    alone.start()
    try:
        (reply,) = through(alone.by_id[1], ("ACL", "SETUSER", "ann", *EVERYTHING))
    finally:
        alone.stop()
    assert "security.users_file" in str(reply)


# --- Who is who to the ledger ---


def make_owner(node: RaftNode, owner: str, *followers: str) -> None:
    rules = (
        f"~owner:{owner}",
        "+@followers",
        "+@transaction",
        "+once",
        "+fleet|list",
        "+fleet|audit",
        "+owner|list",
    )
    assert admin(node, "ACL", "SETUSER", owner, "reset", "on", f">{SECRET}", *rules) == b"OK"
    assert admin(node, "OWNER", "SET", owner) == b"OK"
    for follower in followers:
        assert admin(node, "FOLLOWER", "SET", follower, "ENROLL", "OWNER", owner) == b"OK"


def test_an_owner_s_login_reaches_its_own_followers_and_no_others(nodes: Nodes) -> None:
    node = nodes.others()[0]
    make_owner(node, "ann", "ann-1", "ann-2")
    make_owner(node, "bob", "bob-1")
    for name, expected in (("ann-1", "ok"), ("ann-2", "ok"), ("bob-1", "NOPERM"), ("nobody", "NOPERM")):
        read, write = ("FOLLOWER", "INFO", name), ("FOLLOWER", "JOIN", name, "1.0")
        with logged_in(node, "ann") as sock:
            replies = [*ask(sock, read), *ask(sock, write, read), *ask(sock, ("ONCE", name, "1", *read))]
            replies += ask(sock, ("MULTI",), read, write, ("EXEC",))[-1]
        assert [word(each) for each in replies] == [expected] * 6
        for path in ("/f/", "/api/v1/followers/", "/api/v1/audit/"):
            assert page(node, path + name, "ann") == (200 if expected == "ok" else 403)
    assert page(node, "/api/v1/records/bob-1", "ann") == page(node, "/api/v1/followers", "ann") == 403
    _, fleet, owners, audit = say(
        node, "ann", ("FLEET", "LIST"), ("OWNER", "LIST"), ("FLEET", "AUDIT", "0", "bob")
    )
    assert [each["id"] for each in json.loads(fleet)["followers"]] == ["ann-1", "ann-2"]
    assert [each["id"] for each in json.loads(owners)["owners"]] == ["ann"]
    assert {each["owner"] for each in json.loads(audit)["entries"]} == {"ann"}
    assert word(say(node, "ann", ("FOLLOWER", "SET", "ann-1", "WEIGHT", "9"))[1]) == "NOPERM"


def test_a_node_that_is_behind_does_not_let_a_former_owner_write(nodes: Nodes) -> None:
    leader, late = nodes.leader(), nodes.others()[0]
    make_owner(leader, "seller", "sold")
    make_owner(leader, "buyer")
    with logged_in(late, "seller") as sock, behind(late):
        assert admin(leader, "FOLLOWER", "SET", "sold", "OWNER", "buyer") == b"OK"
        assert word(ask(sock, ("FOLLOWER", "LEAVE", "sold"))[0]) == "NOPERM"


def test_an_admin_s_removal_lasts_and_the_audit_trail_names_the_user(nodes: Nodes) -> None:
    node = nodes.others()[0]
    make_owner(node, "eve", "gate")
    join = ("FOLLOWER", "JOIN", "gate", "1.0")
    assert [word(each) for each in say(node, "eve", ("FOLLOWER", "LEAVE", "gate"), join)] == ["ok"] * 3
    weight = ("FOLLOWER", "WEIGHT", "gate")
    say(node, "admin", ("ONCE", "s", "1", *weight, "2"), ("MULTI",), (*weight, "900"), ("EXEC",))
    assert admin(node, "FOLLOWER", "LEAVE", "gate") == b"OK"
    assert word(say(node, "eve", join)[1]) == "RETIRED"
    assert word(admin(node, *join)) == "ok"
    entries = json.loads(admin(node, "FLEET", "AUDIT"))["entries"][:7][::-1]
    assert [(each["user"], each["action"]) for each in entries] == [
        ("admin", action) for action in ("user", "owner.add", "add", "weight", "weight", "remove", "enroll")
    ]
    assert (entries[4]["old"], entries[4]["new"]) == (2, 900)
    assert entries[0]["new"]["new_passwords"] == 1 and hash_of(SECRET) not in json.dumps(entries)


def test_the_receiving_node_verifies_accounts_and_time_zones(nodes: Nodes) -> None:
    node, wrong = nodes.others()[0], ("OWNER", "SET", "typo", "ACCOUNT", "DE89370400440532013001")
    for command in (wrong, ("ONCE", "t", "1", *wrong), ("FLEET", "APPLY", "run", *wrong)):
        assert "checksum" in str(admin(node, *command))
    assert "time zone" in str(
        admin(node, "FLEET", "ANNOUNCE", "w", "+1h", "1h", "x", "WEEKLY", "Europe/Bern")
    )
    for zone in ("localtime", "Europe/__init__/x"):
        assert "time zone" in str(admin(node, "FLEET", "ANNOUNCE", "w", "+1h", "1h", "x", "WEEKLY", zone))
    assert "JSON" in str(admin(node, "FOLLOWER", "SET", "x", "CHECK", "http://a/", "JSON", "$[", "==", "1"))
