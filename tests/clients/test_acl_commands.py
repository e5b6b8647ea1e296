"""Users at the client port: who is let in, what they are told, and that nothing goes past their rights."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import redis

import super_node.clients.port as port_module
import super_node.server.assembly  # noqa: F401  # all commands are known
from super_node.clients.connection import PRE_AUTH_ARGUMENT_BYTES, PRE_AUTH_ARGUMENTS
from super_node.commands import COMMANDS, Command, Reach
from super_node.node import assembly_of
from super_node.security.users import Users
from tests.clients.clients_support import DEADLINE_S, Harness, Wire, resp
from tests.support.nodes import Nodes, through
from tests.support.waiting import eventually

SECRET, OTHER = "a-secret-of-some-length", "another-secret-of-length"
FILE = f"""
user default off
user admin on >{SECRET} ~* &* +@all
user app on >{SECRET} >{OTHER} ~app:* &news +@read +@write +@transaction +@connection +@pubsub +acl|whoami
user nobody on >{SECRET}
"""
WRONG = b"-WRONGPASS invalid username-password pair or user is disabled.\r\n"
NO_AUTH = b"-NOAUTH Authentication required.\r\n"


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "users.acl"


@pytest.fixture
def make(file: Path, make_harness: Callable[..., Harness]) -> Callable[[str], Harness]:
    """A server with the users of this text."""

    def harness(text: str) -> Harness:
        file.write_text(text)
        return make_harness(users=Users(str(file)))

    return harness


@pytest.fixture
def harness(make: Callable[[str], Harness]) -> Harness:
    return make(FILE)


def client(harness: Harness, name: str, **options: Any) -> redis.Redis:
    return harness.redis(username=name, password=SECRET, decode_responses=True, **options)


def logged_in(harness: Harness, name: bytes) -> Wire:
    wire = harness.connect()
    wire.send(resp(b"AUTH", name, SECRET.encode()))
    wire.expect(b"+OK\r\n")
    return wire


# --- Every command ---


def words_of(spec: Command) -> tuple[str, ...]:
    name = spec.name.decode().split()
    return (*name, *["1"] * (spec.fewest - len(name)))


def every_command() -> list[tuple[str, ...]]:
    """But for those that begin and end a transaction, which the users here may say."""
    said = [spec for spec in COMMANDS.values() if spec.reach is not Reach.OPEN]
    return [words_of(spec) for spec in said if spec.name not in (b"MULTI", b"EXEC", b"ONCE")]


def test_what_may_be_said_by_anybody() -> None:
    anybody = {name for name, spec in COMMANDS.items() if spec.reach is Reach.OPEN}
    assert anybody == {b"AUTH", b"HELLO", b"QUIT", b"RESET"}


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Nodes]:
    directory = tmp_path_factory.mktemp("users")
    (directory / "users.acl").write_text("user default on nopass +multi +exec +once\n")
    made = Nodes(directory)
    for node in made.by_id.values():
        assembly_of(node).application.users = Users(str(directory / "users.acl"))
    made.start()
    yield made
    made.stop()


@pytest.mark.parametrize("where", ["leader", "follower"])
@pytest.mark.process
def test_no_command_goes_past_the_rights(nodes: Nodes, where: str) -> None:
    """etcd CVE-2026-33343 and -33413: commands inside others, and whole interfaces, went unchecked.

    Directly, in MULTI and under ONCE; a command that is added later is among them.
    """
    node = nodes.leader() if where == "leader" else nodes.others()[0]
    commands = every_command()
    assert len(commands) > 70
    index = node.status().last_log_index
    for reply in through(node, *commands):
        assert str(reply).startswith("NOPERM "), reply
    for said in commands:
        begun, refused, ended = through(node, ("MULTI",), said, ("EXEC",))
        assert begun == b"OK"
        assert str(refused).startswith("NOPERM "), said
        assert str(ended).startswith("EXECABORT "), said
    for number, reply in enumerate(through(node, *(("ONCE", "s", "1", *said) for said in commands))):
        assert str(reply).startswith("NOPERM "), commands[number]
    assert node.status().last_log_index - index < 50  # the ledger's own entries


def test_nothing_may_be_said_before_auth(harness: Harness) -> None:
    wire = harness.connect()
    for said in every_command():
        wire.send(resp(*(word.encode() for word in said)))
        wire.expect(NO_AUTH)
    for said in (b"MULTI", b"EXEC"):
        wire.send(resp(said))
        assert b"NOAUTH" in wire.line()
    wire.send(resp(b"HELLO", b"3"))
    assert wire.line().startswith(b"-NOAUTH HELLO ")
    wire.send(resp(b"RESET") + resp(b"GET", b"app:1"))
    wire.expect(b"+RESET\r\n" + NO_AUTH)


def test_short_and_long_way_refuse_alike(harness: Harness) -> None:
    wire = logged_in(harness, b"app")
    refused = b"-NOPERM this user has no permissions to access one of the keys used as arguments\r\n"
    for _ in range(2):
        wire.send(resp(b"SET", b"app:1", b"x"))
        wire.expect(b"+OK\r\n")
        wire.send(resp(b"SET", b"b", b"x"))
        wire.expect(refused)
        wire.send(resp(b"SET", b"app:1", b"x") + resp(b"GET", b"b") + resp(b"GET", b"app:1"))
        wire.expect(b"+OK\r\n" + refused + b"$1\r\nx\r\n")


# --- Logging in ---


def test_auth_hello_and_reset(harness: Harness) -> None:
    for protocol in (2, 3):
        app = client(harness, "app", protocol=protocol)
        assert app.set("app:1", "x")
        assert app.acl_whoami() == "app"
        with pytest.raises(redis.exceptions.NoPermissionError):
            app.get("b")
    wire = harness.connect()
    wire.send(resp(b"HELLO", b"2", b"AUTH", b"app", OTHER.encode()))
    assert wire.line() == b"*14\r\n"
    wire = logged_in(harness, b"app")
    wire.send(resp(b"SET", b"app:1", b"x") + resp(b"RESET") + resp(b"SET", b"app:1", b"x"))
    wire.expect(b"+OK\r\n+RESET\r\n" + NO_AUTH)


def test_a_pipeline_may_go_on_behind_auth(harness: Harness) -> None:
    wire, value = harness.connect(), b"x" * 300_000
    wire.send(
        resp(b"AUTH", b"app", SECRET.encode()) + resp(b"SET", b"app:1", value) + resp(b"STRLEN", b"app:1")
    )
    wire.expect(b"+OK\r\n+OK\r\n:300000\r\n")


def test_the_default_user_logs_in_with_its_secret_alone(make: Callable[[str], Harness]) -> None:
    wire = make(f"user default on >{SECRET} ~* +@all").connect()
    wire.send(resp(b"GET", b"a") + resp(b"AUTH", SECRET.encode()) + resp(b"GET", b"a"))
    wire.expect(NO_AUTH + b"+OK\r\n$-1\r\n")


def test_the_third_wrong_secret_ends_the_connection(harness: Harness) -> None:
    wire = harness.connect()
    tries = [
        resp(b"AUTH", b"app", b"x"),
        resp(b"RESET"),
        resp(b"AUTH", b"x"),
        resp(b"HELLO", b"2", b"AUTH", b"a", b"b"),
    ]
    wire.send(b"".join(tries) + resp(b"AUTH", b"app", SECRET.encode()))
    assert wire.until_closed() == WRONG + b"+RESET\r\n" + WRONG * 2


def test_a_transaction_brings_no_more_tries(harness: Harness) -> None:
    wire = logged_in(harness, b"app")
    wrong, right = resp(b"AUTH", b"admin", b"x"), resp(b"AUTH", b"admin", SECRET.encode())
    wire.send(resp(b"MULTI") + wrong * 3 + right + resp(b"EXEC"))
    assert wire.until_closed() == b"+OK\r\n" + b"+QUEUED\r\n" * 4 + b"*4\r\n" + WRONG * 4


@pytest.mark.parametrize(
    "said",
    [
        resp(*[b"AUTH"] * (PRE_AUTH_ARGUMENTS + 1)),
        resp(b"AUTH", b"x" * (PRE_AUTH_ARGUMENT_BYTES + 1)),
        b"*2\r\n$4\r\nAUTH\r\n$1000000\r\n",
        b"*100000\r\n",
    ],
)
def test_a_stranger_may_not_send_much(harness: Harness, said: bytes) -> None:
    """Redis CVE-2021-32675: many long requests of clients that had not logged in took all memory."""
    wire = harness.connect()
    wire.send(said)
    assert wire.line().startswith(b"-ERR Protocol error")


def test_a_stranger_who_does_not_read_costs_one_answer(harness: Harness) -> None:
    """Redis CVE-2025-21605: the output for a client that had not logged in grew without bound."""
    wire = harness.connect()
    eventually(lambda: harness.server.connected == 1)
    wire.sock.setblocking(False)
    with pytest.raises(BlockingIOError):
        while True:
            wire.sock.send(resp(b"GET", b"a") * 100)
    connection = next(iter(harness.server._state.connections.values()))
    assert len(connection.output) < 1000
    wire.sock.settimeout(DEADLINE_S)
    wire.expect(NO_AUTH * 100)


def test_a_stranger_is_closed_in_time_and_who_logs_in_is_not(
    monkeypatch: pytest.MonkeyPatch, harness: Harness
) -> None:
    monkeypatch.setattr(port_module, "GRACE_S", 0.5)
    silent, known = harness.connect(), logged_in(harness, b"app")
    reset = logged_in(harness, b"app")
    reset.send(resp(b"RESET"))
    assert silent.until_closed() == b""
    assert reset.until_closed() == b"+RESET\r\n"
    known.send(resp(b"ECHO", b"x"))
    known.expect(b"$1\r\nx\r\n")


def test_no_secret_is_shown_anywhere(harness: Harness, caplog: pytest.LogCaptureFixture) -> None:
    """etcd CVE-2021-28235: the password stood in a structure for debugging."""
    caplog.set_level(logging.DEBUG)
    wire = harness.connect()
    wire.send(resp(b"AUTH", b"app", b"wrong-secret") + resp(b"AUTH", b"wrong-secret", b"app"))
    wire.expect(WRONG * 2)
    known = logged_in(harness, b"app")
    admin = client(harness, "admin")
    shown = [admin.execute_command(*said.split()) for said in ("CLIENT LIST", "ACL LOG", "ACL LIST", "INFO")]
    shown.append(admin.execute_command("ACL", "GETUSER", "app"))
    assert {row["user"] for row in admin.client_list()} == {"default", "app", "admin"}
    for secret in (SECRET, OTHER, "wrong-secret"):
        assert secret not in repr(shown)
        assert secret not in caplog.text
    known.sock.close()


# --- ACL ---


def test_acl_answers(harness: Harness) -> None:
    admin = client(harness, "admin")
    assert admin.acl_users() == ["default", "admin", "app", "nobody"]
    assert admin.acl_list()[0] == "user default off resetchannels -@all"
    assert "set" in admin.acl_cat("string")
    assert {"read", "admin", "followers"} <= set(admin.acl_cat())
    found: Any = admin.acl_getuser("app")
    assert found["flags"] == ["on"]
    assert len(found["passwords"]) == 2
    assert admin.acl_getuser("none") is None
    assert len(admin.acl_genpass()) == 64
    assert len(admin.acl_genpass(5)) == 2
    for bits in (0, 4097):
        with pytest.raises(redis.ResponseError):
            admin.execute_command("ACL GENPASS", bits)
    assert admin.acl_dryrun("app", "get", "app:1")
    assert admin.acl_dryrun("app", "get", "b") == "This user has no permissions to access the 'b' key"
    with pytest.raises(redis.ResponseError, match="not found"):
        admin.acl_dryrun("none", "get", "b")


def test_acl_log_tells_what_was_refused(harness: Harness) -> None:
    wire = logged_in(harness, b"app")
    wire.send(
        resp(b"GET", b"b") * 2 + resp(b"FLUSHALL") + resp(b"SUBSCRIBE", b"c") + resp(b"AUTH", b"app", b"x")
    )
    wire.send(resp(b"MULTI") + resp(b"GET", b"b"))
    for _ in range(7):
        wire.line()
    admin = client(harness, "admin")
    entries: Any = admin.acl_log()
    told = [(each["reason"], each["context"], each["object"], each["count"]) for each in entries]
    assert told == [
        ("key", "multi", "b", 1),
        ("auth", "toplevel", "auth", 1),
        ("channel", "toplevel", "c", 1),
        ("command", "toplevel", "flushall", 1),
        ("key", "toplevel", "b", 2),
    ]
    assert {each["username"] for each in entries} == {"app"}
    assert entries[0]["client-info"]["user"] == "app"
    assert len(admin.acl_log(2)) == 2
    assert admin.acl_log_reset()
    assert admin.acl_log() == []


def test_load_closes_the_connections_of_who_has_changed(harness: Harness, file: Path) -> None:
    app, nobody, stranger = logged_in(harness, b"app"), logged_in(harness, b"nobody"), harness.connect()
    app.send(resp(b"SUBSCRIBE", b"news"))
    app.expect(b"*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n")
    admin = logged_in(harness, b"admin")
    file.write_text(FILE.replace("&news", "&other"))
    admin.send(resp(b"ACL", b"LOAD"))
    admin.expect(b"+OK\r\n")
    assert app.until_closed() == b""
    file.write_text("nonsense")
    admin.send(resp(b"ACL", b"LOAD"))
    assert admin.line().startswith(b"-ERR %b:1: wants `user`" % str(file).encode())
    nobody.send(resp(b"PING"))
    assert nobody.line().startswith(b"-NOPERM")
    file.write_text("user default on nopass +ping")
    admin.send(resp(b"ACL", b"LOAD") + resp(b"FLUSHALL"))
    assert admin.until_closed().startswith(b"+OK\r\n")  # and what else it had said was refused
    assert nobody.until_closed() == b""
    assert stranger.until_closed() == b""
    eventually(lambda: harness.server.connected == 0)
    wire = harness.connect()
    wire.ping()


@pytest.mark.parametrize(
    ("said", "answers"),
    [
        (b"PING,ACL LOAD,ACL USERS", b"+PONG\r\n+OK\r\n"),
        (b"SET a 1,ACL LOAD,ACL USERS", b"+OK\r\n+OK\r\n"),
        (b"MULTI,ACL LOAD,INCR n,ACL USERS,EXEC", b"+OK\r\n" + b"+QUEUED\r\n" * 3 + b"*3\r\n+OK\r\n:1\r\n"),
    ],
)
def test_only_who_says_load_waits_for_it(harness: Harness, file: Path, said: bytes, answers: bytes) -> None:
    admin, app = logged_in(harness, b"admin"), logged_in(harness, b"app")
    file.unlink()
    os.mkfifo(file)
    admin.send(b"".join(resp(*each.split()) for each in said.split(b",")))
    with file.open("w") as pipe:  # the node reads from now until it is closed
        app.send(resp(b"SET", b"app:1", b"x"))
        app.expect(b"+OK\r\n")
        pipe.write(f"user admin on >{SECRET} ~* &* +@all")
    admin.expect(answers + resp(b"admin"))
    admin.ping()


def test_nothing_is_heard_by_the_rights_of_an_earlier_user(harness: Harness, file: Path) -> None:
    """Who has logged in anew would else go on listening, whatever becomes of the first user."""
    wire = logged_in(harness, b"app")
    wire.send(resp(b"HELLO", b"3") + resp(b"SUBSCRIBE", b"news"))
    while wire.line() != b"news\r\n":
        pass
    wire.expect(b":1\r\n")
    wire.send(resp(b"AUTH", b"nobody", SECRET.encode()))
    wire.expect(b"+OK\r\n")
    file.write_text(FILE.replace("user app on", "user app off"))
    harness.server._state.users.load()
    harness.server.handler.publish("news", "secret")
    harness.stop()
    assert wire.until_closed() == b""


def test_a_changed_user_gets_the_answer_that_is_under_way(harness: Harness, file: Path) -> None:
    app = logged_in(harness, b"app")
    harness.backend.gate.clear()
    taken = len(harness.backend.batches)
    app.send(resp(b"SET", b"app:1", b"x"))
    eventually(lambda: len(harness.backend.batches) > taken)
    file.write_text("user default off")
    harness.server._state.users.load()
    harness.backend.gate.set()
    assert app.until_closed() == b"+OK\r\n"


def test_a_changed_user_who_does_not_read_is_closed_in_time(
    monkeypatch: pytest.MonkeyPatch, harness: Harness, file: Path
) -> None:
    app = logged_in(harness, b"app")
    monkeypatch.setattr(port_module, "GRACE_S", 0.5)
    app.send(resp(b"SET", b"app:1", b"x" * 1_000_000))
    app.expect(b"+OK\r\n")
    app.send(resp(b"GET", b"app:1") * 20)
    (connection,) = harness.server._state.connections.values()
    eventually(lambda: len(connection.output) and not connection.busy)
    file.write_text("user default off")
    harness.server._state.users.load()
    eventually(lambda: harness.server.connected == 0, "its end", 5)


def test_nobody_gets_the_answers_of_another_users_session(make: Callable[[str], Harness]) -> None:
    harness = make(f"user a on >{SECRET} ~* +@all\nuser b on >{SECRET} ~* +@all\nuser default off")
    a, b = logged_in(harness, b"a"), logged_in(harness, b"b")
    for wire, answer in ((a, b":1\r\n"), (a, b":1\r\n"), (b, b":2\r\n"), (a, b":1\r\n")):
        wire.send(resp(b"ONCE", b"session", b"1", b"INCR", b"n"))
        wire.expect(answer)
    assert {words[1] for words in harness.backend.logged} == {b"a:session", b"b:session"}
    for name, problem in (
        (b"~lane", b"-ERR a session's name must not begin with '~'"),
        (b"", b"-ERR a session's name must have 1 to 128 bytes"),
        (b"x" * 127, b"-ERR a session's name must have 1 to 126 bytes for user a\r\n"),
    ):
        a.send(resp(b"ONCE", name, b"1", b"INCR", b"n"))
        assert a.line().startswith(problem)
    a.send(resp(b"ONCE", b"x" * 126, b"1", b"INCR", b"n"))
    a.expect(b":3\r\n")
