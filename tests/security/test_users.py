"""The users file, and what `permitted` makes of it."""

from __future__ import annotations

import hashlib
import itertools
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from redis.lock import Lock

import super_node.server.assembly  # noqa: F401  # all commands are known
from super_node.commands import COMMANDS, CONNECTION, PLAIN, Command, Error, Reach, compile_glob
from super_node.machine.script_table import sha_of
from super_node.security.acl_log import Refusals
from super_node.security.acl_rules import categories, checked_rule
from super_node.security.permissions import NO_AUTH, Denied, User, permitted
from super_node.security.users import Users, read_users
from tests.machine.machine_support import RealRedis
from tests.saved_files import SAVED

SECRET = "a-secret-of-some-length"
HASH = hashlib.sha256(SECRET.encode()).hexdigest()


def users(path: Path, *lines: str) -> Users:
    file = path / "users.acl"
    file.write_text("".join(f"{line}\n" for line in lines))
    return Users(str(file))


def user(rights: str) -> User:
    return User(["bob", "on", "nopass", *rights.split()])


def may(who: User, said: str) -> bool:
    found = permitted(who, [word.encode() for word in said.split()])
    assert isinstance(found, Command | Denied), found
    return isinstance(found, Command)


def words_of(spec: Command) -> list[bytes]:
    """The shortest way to say it."""
    name = spec.name.split()
    if spec.calls is not None:
        script = Lock.LUA_RELEASE_SCRIPT.encode()
        return [spec.name, script if spec.name == b"EVAL" else sha_of(script), b"1", b"1", b"1"]
    return name + [b"1"] * (spec.fewest - len(name))


# --- The file ---


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        (f"#{HASH} -flushall", "wants `user`"),
        (f"user bob +@all # {HASH} -flushall", "right behind #"),
        ("user bob #the cashier", "a comment wants a space"),
        ("user bob +@all –flushall", "EN DASH"),
        ("user bob +@all -flushal", "no such command"),
        ("bob on", "wants `user`"),
        ("user", "wants a user's name"),
        ("user a:b on", "wants a user's name"),
        ("user ~a on", "wants a user's name"),
        ("user bob on >tooshort", "word 4: wants a secret of 20 characters or more"),
        ("user bob #1234", "wants the secret's SHA-256"),
        (f"user bob #{HASH.upper()}", "wants the secret's SHA-256"),
        ("user bob hunter2hunter2hunter2", "wants on, off, nopass"),
        ("user bob <hunter2hunter2hunter2", "wants on, off, nopass"),
        ("user bob %R~hunter2", "write ~key"),
        ("user bob on (~a +get", "no selectors"),  # Redis CVE-2024-31227: it ended the server
        ("user bob +nosuch", "no such command"),
        ("user bob +get|x", "no such command"),
        ("user bob +follower|nosuch", "no such command"),
        ("user bob -@nosuch", "no such category"),
        ("user bob ~* ~a", "all keys are given already"),
        ("user bob &* &a", "all channels are given already"),
        (f"user bob ~{'a' * 5000}", "wants a pattern of at most"),
        ("user ann on\nuser ann off", "stands in a line above"),
    ],
)
def test_a_mistake_is_told_with_file_and_line_and_without_the_secret(
    tmp_path: Path, line: str, problem: str
) -> None:
    with pytest.raises(ValueError, match=r"users\.acl") as caught:
        users(tmp_path, "user default off", "", line)
    text = str(caught.value)
    assert text.startswith(f"{tmp_path}/users.acl:{3 + line.count(chr(10))}: ")
    assert problem in text
    for secret in ("hunter2", "tooshort", "1234", HASH[:10].upper()):
        assert secret not in text


def test_a_file_that_is_not_there_or_no_text_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=r"none\.acl: cannot be read: No such file"):
        Users(str(tmp_path / "none.acl"))
    (tmp_path / "bad.acl").write_bytes(b"user \xff")
    with pytest.raises(ValueError, match=r"bad\.acl:1: is not UTF-8 text"):
        Users(str(tmp_path / "bad.acl"))


@pytest.mark.parametrize("saved", SAVED)
def test_the_file_takes_comments_and_means_the_same_however_it_is_saved(saved: str) -> None:
    text = f"# für alle\nuser default off\n  #user eve on\n\nuser bob on #{HASH} ~a#b +get  # not +set\n"
    assert [each.acl for each in read_users(SAVED[saved](text), "users.acl").values()] == [
        "user default off resetchannels -@all",
        f"user bob on #{HASH} ~a#b resetchannels -@all +get",
    ]


def test_a_large_file_of_something_else_is_not_worked_through() -> None:
    with pytest.raises(ValueError, match=r"users\.acl:1: is longer than [^|]*\| users\.acl:2: .*and more$"):
        read_users(b"user a " + b"x " * 1_000_000 + b"\nx" * 10_000_000, "users.acl")


def test_a_costly_pattern_is_rejected_from_a_client_but_still_loads_from_the_file() -> None:
    rule = "~*" + "?" * 100 + "*"
    with pytest.raises(ValueError, match="a part of a pattern"):
        checked_rule(rule)
    assert "a" in read_users(f"user a on {rule}".encode(), "users.acl")


def test_of_very_many_mistakes_the_first_are_told() -> None:
    with pytest.raises(ValueError, match=r"users\.acl:50: [^|]*\| and more$"):
        read_users(b"bob\n" * 1000, "users.acl")


@pytest.mark.parametrize(
    "rights",
    [
        "~a resetchannels -@all +@hash +@geo +xrange -geoadd +object|freq +get +select|0",  # Redis 7.0
        "sanitize-payload ~a resetchannels -@all +@read +@hash -keys",  # Redis 7.2 and later
        "skip-sanitize-payload ~* &* alldbs +@all -@dangerous -@scripting -debug -config|set",  # Valkey 9.1
        "resetpass clearselectors ~a +get",
    ],
)
def test_the_words_of_redis_for_what_is_not_here_change_nothing(rights: str) -> None:
    assert may(user(rights), "GET a")
    assert not may(user(rights), "FLUSHALL")


def test_load_lets_other_threads_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    found = users(tmp_path, *(f"user w-{n} on" for n in range(100)))
    pauses: list[float] = []
    slow_clock = SimpleNamespace(monotonic=itertools.count().__next__, sleep=pauses.append)
    monkeypatch.setattr("super_node.security.users.time", slow_clock)
    assert found.load() == []
    assert len(pauses) >= 100


def test_without_a_file_everybody_may_do_everything() -> None:
    found = Users()
    assert found.default.plain is PLAIN
    assert found.digest == ""
    assert found.default.session_prefix == b""
    for spec in COMMANDS.values():
        assert permitted(found.default, words_of(spec)) is spec


@pytest.mark.parametrize("default", ["", "user default off ~* +@all", f"user default on #{HASH} ~* +@all"])
def test_a_new_connection_may_say_nothing_unless_default_needs_no_secret(
    tmp_path: Path, default: str
) -> None:
    found = users(tmp_path, "user bob on nopass ~* +@all", default)
    assert not found.default.logged_in
    assert found.default.plain == {}
    for spec in COMMANDS.values():
        allowed = permitted(found.default, words_of(spec))
        assert allowed is spec if spec.reach is Reach.OPEN else allowed is NO_AUTH


def test_a_certificate_logs_in_a_user_who_is_on(tmp_path: Path) -> None:
    found = users(tmp_path, f"user ann on #{HASH}", "user bob off nopass")
    assert found.initial_user("ann") is found.named("ann")
    for name in ("bob", "nobody", "", "default"):
        assert found.initial_user(name) is found.default


def test_a_secret_logs_in_and_its_hash_does_not(tmp_path: Path) -> None:
    """rqlite #1488: the stored hash was compared as plain text and was the password."""
    found = users(tmp_path, f"user ann on #{HASH}", f"user bob on >{SECRET}", f"user eve off >{SECRET}")
    for name in ("ann", "bob"):
        assert found.login(name, SECRET) is found.named(name)
        for wrong in (HASH, f"#{HASH}", f">{SECRET}", "", SECRET[:-1], "\udcff"):
            assert found.login(name, wrong) is None
    assert found.login("eve", SECRET) is None
    assert found.login("nobody", SECRET) is None


# --- Rights ---


def test_rights_are_given_and_taken_from_left_to_right() -> None:
    assert may(user("~* +get"), "GET a")
    assert not may(user("~* +get -@read"), "GET a")
    assert may(user("~* -@read +GET"), "get a")
    assert not may(user("~* +@all -get"), "GET a")
    assert not may(user("~* +get reset"), "GET a")
    assert not may(user("~* +get nocommands"), "GET a")
    assert may(user("+client"), "CLIENT ID")
    assert not may(user("+client -client|id"), "CLIENT ID")
    assert may(user("~a ~b:* +@all"), "MGET a b:1")
    assert not may(user("~a ~b:* +@all"), "MGET a c")
    assert not may(user("~a resetkeys +@all"), "GET a")


def test_commands_for_admins_are_given_by_no_other_category() -> None:
    for said in ("FLUSHALL", "CLIENT LIST", "RAFT MEMBERS", "FOLLOWER PARDON a b", "ACL LIST", "RAFT DIGEST"):
        assert not may(user("~* +@read +@write +@slow +@fast +@followers +@cluster +raft +client +acl"), said)
        assert may(user("~* +@admin"), said)
        assert may(user("~* +@dangerous"), said)
        assert may(user("~* +@all"), said)
        assert not may(user("~* +@all -@dangerous"), said)
    assert may(user("~* +flushall"), "FLUSHALL")
    assert not may(user("~* +@all -@write"), "FLUSHALL")
    for said in ("RAFT INFO", "RAFT HELP", "INFO"):
        assert not COMMANDS[said.encode()].admin


def test_what_is_not_named_needs_the_right_to_all_keys() -> None:
    """etcd GHSA-xg4h-6gfc-h4m8: the right to one key let a watch see all after it."""
    for said in ("SCAN 0", "KEYS *", "KEYS a", "FOLLOWER LIST", "REWARD TOP", "DBSIZE", "FLUSHALL"):
        assert not may(user("~a ~follower:* +@all"), said)
        assert may(user("~* +@all"), said)


def test_commands_that_work_on_the_data_or_the_cluster_say_what_they_reach() -> None:
    """Redis CVE-2023-41053: the keys of one command were not recognised, so nobody checked them. Whoever adds
    a command that names no key, and reaches nothing that another user could mind, adds it here."""
    free = {
        *("INTERVAL CURRENT", "INTERVAL SHOW"),
        *("RAFT TRANSFER", "RAFT ADD", "RAFT PROMOTE", "RAFT REMOVE", "RAFT SNAPSHOT"),
    }
    keyless = user("&* +@all")
    for name, spec in COMMANDS.items():
        if spec.kind is CONNECTION or spec.reach is Reach.COMMAND or name.decode() in free:
            continue
        assert isinstance(permitted(keyless, words_of(spec)), Denied), name
    assert not may(keyless, "WATCH a")


def test_a_follower_may_act_for_itself_alone() -> None:
    node = user("~follower:w-1 &rewards:w-1 +@followers +@rewards +once +subscribe")
    for said in (
        *("FOLLOWER JOIN {} 1.0", "FOLLOWER REPORT {} 1 x", "FOLLOWER INFO {}", "FOLLOWER LEAVE {}"),
        *("REWARD BALANCE {}", "REWARD HISTORY {}", "REWARD CLAIM {} 5 c", "ONCE s 1 REWARD CLAIM {} 5 c"),
        "SUBSCRIBE rewards:{}",
    ):
        assert may(node, said.format("w-1"))
        for other in ("w-2", "w-11", "w-", "*", "w-1*"):
            assert not may(node, said.format(other)), (said, other)


def test_a_pattern_is_heard_only_if_it_stands_in_the_file() -> None:
    """etcd GHSA-xg4h-6gfc-h4m8 once more: PSUBSCRIBE would see what SUBSCRIBE may not."""
    bob = user("&rewards:w-? &turns +@pubsub")
    assert may(bob, "SUBSCRIBE rewards:w-1 turns")
    assert not may(bob, "SUBSCRIBE turns cluster")
    assert may(bob, "PSUBSCRIBE rewards:w-?")
    for pattern in ("rewards:w-1", "rewards:*", "*", "turn*", "rewards:w-[1]"):
        assert not may(bob, f"PSUBSCRIBE {pattern}")
    assert may(bob, "UNSUBSCRIBE cluster")
    assert may(user("allchannels +@pubsub"), "PSUBSCRIBE r*")


def test_once_carries_no_command_that_may_not_be_said_alone() -> None:
    """etcd CVE-2026-33343: operations inside a transaction went past the rights."""
    assert may(user("~a +once +get"), "ONCE s 1 GET a")
    for said in ("ONCE s 1 GET b", "ONCE s 1 SET a 1", "ONCE s 1 ONCE s 1 SET a 1", "once s 1 FLUSHALL"):
        assert not may(user("~a +once +get"), said)
    assert not may(user("~a +get"), "ONCE s 1 GET a")
    assert not may(user("~a +once"), "ONCE s 1 " * 100_000)


def test_plain_holds_what_needs_no_closer_look_and_nothing_else() -> None:
    assert user("~* &* +@all").plain is PLAIN
    assert user("~a +@all").plain == {}
    reader = user("~* +@read")
    assert reader.plain.keys() == {name for name in PLAIN if COMMANDS[name.upper()].kind.value == "read"}
    for who in (reader, user("~* +@all -get"), user("~* +get +set")):
        for name, (fewest, _, _) in PLAIN.items():
            found = permitted(who, [name, *[b"1"] * (fewest - 1)])
            assert (name in who.plain) == (isinstance(found, Command) and found.calls is None)


# --- As Redis ---


RIGHTS = (
    "on nopass ~* &* +@all",
    f"on >{SECRET} ~app:* &turns +@read +@write",
    f"off #{HASH} ~a ~b? +@all -get",
    "on nopass allkeys allchannels +get +client|id",
    "on nopass ~app:* +@string +@transaction -set",
    "on nopass &news:* ~x* +@pubsub +@keyspace +@connection",
)
SAID = (
    *(
        "GET app:1",
        "GET a",
        "SET app:1 x",
        "MGET app:1 a",
        "MSET a 1 bc 2",
        "MSET a 1 b2 2",
        "DEL xy",
        "DEL y",
    ),
    *("CLIENT ID", "PING", "MULTI", "WATCH app:1", "WATCH zz", "SUBSCRIBE turns", "SUBSCRIBE news:1 turns"),
    *(
        "PSUBSCRIBE news:*",
        "PSUBSCRIBE news:1",
        "EXPIRE xa 5",
        "TTL app:1",
        "INCR a",
        "ECHO x",
        "TIME",
        "GET",
    ),
    *("PUBLISH news:1 other", "PUBLISH other news:1", "SPUBLISH news:1 other", "SPUBLISH x news:1"),
    *("SSUBSCRIBE news:1", "SSUBSCRIBE news:1 x", "SUNSUBSCRIBE y", "PUBSUB NUMSUB other", "PUBSUB HELP"),
    "NOSUCH",
)


def _in_any_order(value: Any) -> list[str]:
    """Redis sorts rights by what they are, and has a flag that we do not."""
    words = value if isinstance(value, list) else value.split()
    shown = [word.decode() if isinstance(word, bytes) else word for word in words]
    return sorted(word for word in shown if word != "sanitize-payload")


@pytest.mark.parametrize("rights", RIGHTS)
def test_rights_mean_what_they_mean_to_redis(real_redis: RealRedis, rights: str) -> None:
    bob = User(["bob", *rights.split()])
    assert real_redis("ACL", "SETUSER", "bob", "reset", *rights.split()) == b"OK"
    theirs: Any = real_redis("ACL", "LIST")
    line = next(line.decode() for line in theirs if line.startswith(b"user bob "))
    assert _in_any_order(line) == _in_any_order(bob.acl)
    got: Any = real_redis("ACL", "GETUSER", "bob")
    for name, value in zip(got[::2], got[1::2], strict=True):
        ours: Any = bob.describe()[name.decode()]
        assert _in_any_order(value) == _in_any_order(ours), name
    for said in SAID:
        answer = real_redis("ACL", "DRYRUN", "bob", *said.split())
        found = permitted(bob, [word.encode() for word in said.split()])
        if isinstance(answer, Error):
            assert isinstance(found, Error), said
        elif isinstance(found, Denied):
            assert found.detail.encode() == answer, said
        else:
            assert answer == b"OK", said


def test_a_users_channels_are_compiled_once() -> None:
    """They may be more than glob_matcher keeps, and the worker asks for each PUBLISH."""
    publisher = user(" ".join(["+publish", *(f"&tenant-{number}:*" for number in range(200))]))
    assert may(publisher, "PUBLISH tenant-199:a x")
    compiled = compile_glob.cache_info().misses
    assert may(publisher, "PUBLISH tenant-199:b x") and not may(publisher, "PUBLISH other x")
    assert compile_glob.cache_info().misses == compiled


UNLOCK = "EVALSHA c3f8721cbb97f72bc19e972846bd7aaf91901658"  # GET, DEL
UNLOCK_ALL = "EVALSHA e4612211c9f8f51c257e26e056b0a654b3187242"
CLEAR = "EVALSHA f2994557f1daca13bfef97c2a31ca4b174e031ca"  # KEYS, DEL


@pytest.mark.parametrize(
    ("rights", "said", "allowed"),
    [
        ("~a:* +@scripting +@read +@write", f"{UNLOCK} 1 a:1 token", True),
        ("~a:* +@scripting +@read +@write", f"{UNLOCK} 1 b:1 a:token", False),
        ("~a:* +@scripting +@read +@write", f"{UNLOCK_ALL} 2 a:1 b:1 token", False),
        ("~a:* +@all", f"ONCE session 1 {UNLOCK.upper()} 1 b:1 token", False),
        ("~* +@read +@write", f"{UNLOCK} 1 a token", False),
        ("~* +@scripting +@read", f"{UNLOCK} 1 a token", False),
        ("~* +@all -del", f"{UNLOCK} 1 a token", False),
        ("~* +evalsha +get +del", f"{UNLOCK} 1 a token", True),
        ("~a? +@all", f"{CLEAR} 1 a*", False),
        ("~* +@all -keys", f"{CLEAR} 1 a*", False),
        ("~* +@scripting +@read +@write", f"{CLEAR} 1 a*", True),
        ("~lock:* +@all", "EVALSHA b121d3548d693116c3851b63befe947e49f28c7c 0", False),
    ],
)
def test_a_script_needs_the_rights_to_what_it_does(rights: str, said: str, allowed: bool) -> None:
    assert may(user(rights), said) is allowed
    assert b"EVALSHA" not in user(rights).plain


def test_categories_are_those_of_redis(real_redis: RealRedis) -> None:
    """Of commands that both have: what is fast differs, and what is for admins here may be for all there."""
    for name in ("read", "write", "string", "keyspace", "transaction", "pubsub", "scripting"):
        theirs: Any = real_redis("ACL", "CAT", name)
        known = {each.decode() for each in theirs}
        ours = {each for each in categories()[name] if real_redis("COMMAND", "INFO", each) != [None]}
        assert ours <= known, name
        for each in known:
            spec = COMMANDS.get(each.upper().encode())
            assert spec is None or each in ours, (name, each)


# --- Reading it again ---


def test_load_revokes_those_who_changed_and_no_others(tmp_path: Path) -> None:
    found = users(tmp_path, "user default on nopass +ping", "user ann on nopass", "user bob on nopass +ping")
    told: list[str] = []
    found.on_change.append(lambda: told.append("changed"))
    default, ann, bob, digest = found.default, found.named("ann"), found.named("bob"), found.digest
    assert ann is not None
    assert bob is not None
    assert found.load() == []
    assert users(tmp_path, "user default on nopass +ping", "user ann on nopass", "user bob on nopass +echo")
    assert found.load() == ["bob"]
    assert told == ["changed"] * 2
    assert (found.default, found.named("ann")) == (default, ann)
    assert (ann.revoked, default.revoked, bob.revoked) == (False, False, True)
    assert permitted(bob, [b"PING"]) is NO_AUTH
    assert found.digest != digest
    with pytest.raises(ValueError, match=":1: "):
        users(tmp_path, "user default on nopass +nosuch")
    with pytest.raises(ValueError, match=":1: "):
        found.load()
    assert found.named("ann") is ann
    users(tmp_path, "user ann on nopass", "user eve on")
    assert found.load() == ["bob", "default", "eve"]
    assert default.revoked
    assert not found.default.logged_in
    stranger = found.default
    assert found.load() == []
    assert not stranger.revoked


def test_without_a_file_there_is_nothing_to_load() -> None:
    with pytest.raises(ValueError, match=r"security\.users_file"):
        Users().load()


def test_refusals_are_counted_and_bounded() -> None:
    log = Refusals()
    for _ in range(3):
        log.add("key", "a", "bob", "id=1")
    for number in range(1000):
        log.add("command", f"c{number}", "bob", "id=1")
        if number == 5:
            entry: Any = log.latest(100)[-1]
            assert (entry["count"], entry["reason"], entry["object"]) == (3, "key", "a")
    assert 100 <= len(log.latest(10_000)) < 1000
    log.clear()
    assert log.latest(5) == []


@pytest.mark.parametrize(
    "said", ["REWARD SETTLE w-1 bill", "ONCE s 1 REWARD SETTLE w-1 bill", "REWARD UNPAID"]
)
def test_only_a_payer_lists_and_marks_own_claims(said: str) -> None:
    assert may(user("~* +@rewards +once"), said)
    for keys in ("~follower:w-1", "~follower:*", "~owner:ann"):
        assert not may(user(f"{keys} +@followers +@rewards +once"), said)
