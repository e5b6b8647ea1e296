"""Keeps the data directory of a node as a release writes it, for every later one to open.

    make released

Writes VERSION.tar.gz: node-1/ with two snapshots and the whole log; answers.json with what was asked at the
end, and when. Also records logs/VERSION.json.xz (logs/recorder.py).
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import hiredis

from super_node.machine.script_table import KNOWN
from super_node.raft.version import VERSION
from tests.machine.machine_support import SCRIPT_ARGUMENTS
from tests.released import since_0_11, since_0_12, since_0_13, since_0_14
from tests.released.kept import CLUSTER, archive_of
from tests.support.asking import Arguments, connect, pack, read_replies
from tests.support.cluster import ROOT
from tests.support.ports import free_ports
from tests.support.waiting import eventually
from tests.support.zones import ZONE, zone_with_midnight

HOUR_MS = 3_600_000
TURNS = 36  # a follower's latest 32 are kept
FOLLOWERS = ("always", "seldom", "silent", "noisy", "pardoned", "gone")
CROWD = [f"crowd-{number}" for number in range(520)]  # more turns than one piece of an interval has
INFO = ("state", "earned", "penalties", "claimed", "adjusted", "joined_at", "banned_until", "pardon_reason")
TERMS = ("check", "weight", "away", "away_left_s", "last_miss", "push")  # of FOLLOWER INFO too
ROSTER = ("name", "group", "owner", "up_s", "down_s", "maintenance_s")  # likewise, from 0.9.0 on
SERVICES = ("up", "down", "resting")
PAGE = "/health/live"
PLAN = {"period": "day", "timezone": ZONE, "currency": "EUR", "pool": 100, "min_measured_percent": 0}
PLAN |= {"payer_name": "Payer", "payer_iban": "AT611904300234573201"}
IN_JSON = ("OWNER", "FLEET", "PERIOD", "MONEY", "REQUEST", "LOGIN")  # commands with such replies
MIDNIGHT_S = 6  # after the start
SECRET = "the-secret-of-a-released-user"

BEFORE: list[Arguments] = [
    ["MSET", *(f"{kind}:{number}" for number in range(20) for kind in ("key", "value"))],
    ["SET", "bytes", "\0\r\n\u00ff"],
    ["SET", "late", "x", "EXAT", 4_000_000_000],
    ["SET", "soon", "x", "PX", 1],
    *(["ONCE", "session", number, "INCRBY", "counter", 5] for number in (1, 2, 3)),
    *(["FOLLOWER", "JOIN", name, "1.0", "10.0.0.1:80"] for name in FOLLOWERS),
    *(["FOLLOWER", "JOIN", name, "1.0"] for name in CROWD),
]


def set_terms(ask: Any, url: str) -> None:
    """url: a page that is there. One service passes, one fails, and one is away for a while."""
    eventually(lambda: ask([["FOLLOWER", "CHECK", "up", url, "WITHIN", 5000]]) == [b"OK"], "checks", 20)
    replies = ask([
        ["FOLLOWER", "CHECK", "down", url, "STATUS", 418, "TEXT", "t\u00e9"],
        ["FOLLOWER", "CHECK", "resting", url.replace("http", "tcp").removesuffix(PAGE)],
        *(["FOLLOWER", "WEIGHT", name, 3] for name in ("up", "down", "seldom")),
        ["FOLLOWER", "AWAY", "resting", "now", 1, "new disks"],
        *(["FOLLOWER", "AWAY", name, "+86400", 600, "a move"] for name in ("resting", "always")),
        ["FOLLOWER", "AWAY", "up", "now", 600, "an error"],
        ["FOLLOWER", "BACK", "up"],
    ])  # fmt: skip
    assert set(replies) == {b"OK"}, replies


def set_owners(ask: Any, url: str) -> None:
    """Two owners, of whom one has an account; a transfer, a check with a secret, and a weekly window."""
    replies = ask([
        ["OWNER", "SET", "ann", "NAME", "Ann M\u00fcller", "ACCOUNT", "DE89370400440532013000"],
        ["OWNER", "SET", "bob", "EMAIL", "bob@example.org"],
        *(["FOLLOWER", "SET", name, "OWNER", "ann", "GROUP", "web"] for name in ("always", "up", "down")),
        *(["FOLLOWER", "SET", "noisy", "OWNER", owner] for owner in ("ann", "bob")),
        ["FOLLOWER", "SET", "resting", "NAME", "Caf\u00e9", "OWNER", "bob"],
        ["FOLLOWER", "CHECK", "up", url, "WITHIN", 5000, "HEADER", "X-Key", SECRET, "REDIRECTS", 1],
        ["FLEET", "ANNOUNCE", "sundays", "+2d", "1h", "updates", "GROUP", "web", "WEEKLY", "UTC"],
        ["FOLLOWER", "RETIRE", CROWD[0]],
    ])  # fmt: skip
    assert not any(isinstance(reply, hiredis.ReplyError) for reply in replies), replies


def closed_period(ask: Any) -> str | None:
    periods = json.loads(ask([["PERIOD", "LIST"]])[0])["periods"]
    return next((each["period"] for each in periods if each["state"] == "closed"), None)


def pay_period(ask: Any, url: str, directory: Path) -> list[Arguments]:
    """Correct the closed period and pay it. Return the questions about owners and money."""

    def payout(*words: str) -> None:
        command = [sys.executable, "super_node.py", "payout", "--config", str(directory / "config.yaml")]
        done = subprocess.run([*command, *words], cwd=ROOT, check=False, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr

    period = closed_period(ask) or ""
    since_0_11.before_payout(ask, period)
    ask([["FLEET", "EXCUSE", "ticket-2", "-10s", "-3s", "our switch", "FOLLOWER", "down"]])
    payout("money", "--period", period, "--pool", str(PLAN["pool"]), "--sepa", str(directory / "money.xml"))
    questions = keep_books(ask, period)
    since_0_11.after_payout(ask, url, payout)
    questions += since_0_11.QUESTIONS
    questions += since_0_12.after_payout(ask, period)
    questions += since_0_13.after_payout(ask, period)
    questions += since_0_14.after_payout(ask, url)
    return [
        *questions,
        *(["OWNER", "LIST"], ["FLEET", "AUDIT"], ["FLEET", "WINDOWS"], ["REWARD", "UNPAID"]),
        *(["PERIOD", "SHARES", period, 0, "OUTAGES"], ["MONEY", "PAGE", "money", 0]),
        ["FOLLOWER", "JOIN", CROWD[0], "1.0"],
    ]


def keep_books(ask: Any, period: str) -> list[Arguments]:
    """Store entries of the books, requests, logins and further kinds of checks, and return the questions."""
    (payment,) = json.loads(ask([["MONEY", "PAYMENTS", 0]])[0])["payments"]
    replies = ask([
        ["REWARD", "PAID", "money"],
        ["MONEY", "RETURN", payment["id"], "account closed"],
        ["MONEY", "ADJUST", "bob", "2.50", "EUR", "a spare disk", "ticket-3"],
        ["MONEY", "MOVE", "bob", "ann", "1.00", "EUR", "a sale", "ticket-4"],
        ["FOLLOWER", "SET", "seldom", "OWNER", "ann"],
        ["REQUEST", "DISPUTE", "dispute-1", "seldom", "-1h", "now", "it was up"],
        ["REQUEST", "ACCOUNT", "account-1", "bob", "NL91ABNA0417164300", "Bob B.V."],
        ["REQUEST", "ACCEPT", "account-1"],
        ["LOGIN", "ADD", "carol", "other", "carol@example.org", "on", "+@read"],
        ["LOGIN", "LINK", "carol", "ab" * 32, 600],
        ["FLEET", "POST", "news", "A move", "We move on Sunday."],
        ["FOLLOWER", "PUSH", CROWD[1], "TOKEN", "cd" * 32, "EVERY", "1h"],
        ["FOLLOWER", "CHECK", CROWD[2], "tls://127.0.0.1:1", "INSECURE", "AND", "grpc://127.0.0.1:1"],
        ["FOLLOWER", "WEIGHT", CROWD[2], 10**15],
    ])  # fmt: skip
    assert not any(isinstance(reply, hiredis.ReplyError) for reply in replies), replies
    return [
        *(["MONEY", each, 0] for each in ("BALANCES", "PAYMENTS", "JOURNAL")),
        *(["MONEY", "PAYOUT", "money"], ["PLAN", "SHOW", period], ["FLEET", "POSTS"]),
        *(["REQUEST", "LIST", 0], ["LOGIN", "LIST", 0]),
        *(["FOLLOWER", "INFO", name] for name in CROWD[1:3]),
    ]


def _scripts() -> Iterator[Arguments]:
    """Each known script on the same two keys. ONCE keeps what it answers, and what it leaves."""
    for sha, (script, _) in KNOWN.items():
        arguments = [SCRIPT_ARGUMENTS[name][0] for name in script.takes]
        session = sha.decode()
        yield from (["SETEX", key, 1234, 3] for key in ("s1", "s2"))
        yield ["ONCE", session, 1, "EVALSHA", session, 2, "s1", "s2", *arguments]
        yield ["ONCE", session, 2, "MGET", "s1", "s2"]
        yield ["ONCE", session, 3, "PEXPIRETIME", "s1"]


SCRIPTS = list(_scripts())
AFTER: list[Arguments] = [
    *SCRIPTS,
    ["UNLINK", "s1", "s2"],
    ["RENAME", "key:18", "renamed"],
    ["COPY", "late", "copied"],
    ["REWARD", "CLAIM", "always", 10, "bill-1"],
    ["REWARD", "CLAIM", "always", 10**8, "bill-2"],
    ["REWARD", "ADJUST", "seldom", 77, "a dispute", "ticket-1"],
    ["FOLLOWER", "LEAVE", "gone"],
    ["FOLLOWER", "WEIGHT", "up", 4],  # the open turn keeps the weight before
    ["FOLLOWER", "PARDON", "pardoned", "our fault"],
    *(["FOLLOWER", "REPORT", "noisy", 1, "late"] for _ in range(3)),
    ["REWARD", "START", "typo", 300, "all", "a run"],
    ["REWARD", "PAYOUT", "typo", 0],
    ["REWARD", "UNDO", "typo", 0],
    ["REWARD", "START", "bill-1", 300, "outside", "a run"],
    ["REWARD", "PAYOUT", "bill-1", 0],
    ["REWARD", "PAID", "bill-1"],
    ["REWARD", "START", "begun", 1, "outside", "a run"],
    ["FOLLOWER", "NOTIFY", "always", "jsons://example.org/hook", "DAILY"],
    ["NOTICE", "LEASE", "a run", 0],
    ["NOTICE", "MARK", 1, "place", 3],
    ["ACL", "SETUSER", "always", "on", f">{SECRET}", "~follower:always", "&turns", "+@connection"],
    ["ACL", "SETUSER", "always", "+@rewards", "-reward|top"],
    ["ACL", "SETUSER", "gone", "on", f">{SECRET}"],
    ["ACL", "DELUSER", "gone"],
]
# These fail if AFTER was refused.
PAID_POINTS: list[Arguments] = [
    ["REWARD", "CLAIM", "always", 10, "bill-1"],
    ["REWARD", "PAYOUT", "bill-1", 0],
]
QUESTIONS: list[Arguments] = [
    ["DBSIZE"],
    *(["GET", key] for key in ("key:0", "key:19", "bytes", "late", "soon", "counter", "between")),
    ["MGET", "key:18", "renamed"],
    ["EXPIRETIME", "copied"],
    *(["FOLLOWER", "INFO", name] for name in (*FOLLOWERS, *SERVICES)),
    *(["REWARD", "BALANCE", name] for name in FOLLOWERS),
    *(["REWARD", "HISTORY", name, "COUNT", 32] for name in (*FOLLOWERS, *SERVICES, CROWD[-1])),
    ["REWARD", "PAYOUTS"],
    ["NOTICE", "LIST", 0],
    ["NOTICE", "FOLLOWERS", 0, "bill-1"],
    ["NOTICE", "MARKS", 0],
    *(["REWARD", "DUE", name, 0] for name in ("typo", "bill-1", "begun")),
    ["FOLLOWER", "JOIN", "silent", "1.0"],
    # Sent again: the first answers.
    *(words for words in SCRIPTS if words[0] == "ONCE"),
    ["ONCE", "session", 2, "INCRBY", "counter", 5],
    ["ONCE", "session", 2, "INCRBY", "counter", 6],
    ["REWARD", "CLAIM", "always", 10, "bill-1"],
    ["REWARD", "CLAIM", "always", 10**8, "bill-2"],
    ["REWARD", "ADJUST", "seldom", 77, "a dispute", "ticket-1"],
    ["REWARD", "PAYOUT", "typo", 0],
    ["REWARD", "PAYOUT", "bill-1", 0],
    ["REWARD", "UNDO", "bill-1", 0],
    *(["ACL", "GETUSER", name] for name in ("always", "gone")),
    # Last, as the connection stays this user's.
    *(["AUTH", name, SECRET] for name in ("gone", "always")),
    ["REWARD", "CLAIM", "always", 10, "bill-1"],
    ["REWARD", "BALANCE", "seldom"],
]


def with_users(directory: Path) -> dict[str, Any]:
    """`security` of a node that lets the cluster's users in, and still everybody else."""
    file = directory / "users.acl"
    file.write_text("user default on nopass ~* &* +@all\n")
    return {"insecure": True, "users_file": str(file)}


def answer(words: Arguments, reply: Any) -> Any:
    """A reply as answers.json has it: of an error its code, of FOLLOWER INFO the fields named above, of
    a history the turns that changed the balance, of notices and addresses what no later turn changes."""
    if isinstance(reply, hiredis.ReplyError):
        return f"error {str(reply).split()[0]}"
    if words[:2] == ["PLAN", "SHOW"]:
        return json.loads(reply)["change"]  # the rest depends on the node's config.yaml
    if words == ["NODE", "SITES"]:
        return json.loads(reply)
    if words[:1] == ["SETTINGS"]:
        return [each for each in json.loads(reply)["settings"] if each["source"] != "config.yaml"]
    if isinstance(reply, bytes):
        return json.loads(reply) if words and words[0] in IN_JSON else reply.decode()
    if isinstance(reply, list):
        reply = [answer([], each) for each in reply]
    if words[:2] == ["FOLLOWER", "INFO"]:
        fields = dict(zip(reply[::2], reply[1::2], strict=True))
        if fields.get("last_miss"):
            fields["last_miss"] = fields["last_miss"][:4]  # its interval and time, without the words
        return {name: fields[name] for name in (*INFO, *TERMS, *ROSTER) if name in fields}
    if words[:2] == ["NOTICE", "LIST"]:
        return [row[:7] for row in reply[1][:20]]
    if words[:2] == ["NOTICE", "FOLLOWERS"]:
        return [row[:3] for row in reply[1] if row[1]]
    if words[:2] == ["REWARD", "HISTORY"]:
        return [row for row in reply if row[1] != "excused"]
    return reply


@contextmanager
def running(directory: Path, interval_ms: int, plan: dict[str, Any]) -> Iterator[Any]:
    """One node. Gives ask(commands) -> replies, and the URL of a page of the node."""
    ports = free_ports(4)
    member = dict(zip(("raft_port", "client_port", "http_port"), ports, strict=False))
    settings = {
        "cluster": {"name": CLUSTER, "nodes": [{"id": 1, "host": "127.0.0.1", **member}]},
        "storage": {"data_dir": str(directory), "segment_bytes": 1 << 20},
        "database": {"uri": f"mongodb://127.0.0.1:{ports[3]}"},  # nobody is there
        "rewards": {"interval_ms": interval_ms, "ban_threshold": 5, "ban_cooldown_s": 10**8, "max_spam": 3},
        "security": with_users(directory),
        "checks": {"networks": ["127.0.0.1"]},
        "payouts": plan,
        "backup": {"keep": 0},  # a backup would add a snapshot
    }
    config = directory / "config.yaml"
    config.write_text(json.dumps(settings))
    command = [sys.executable, "super_node.py", "--id", "1", "--config", str(config)]
    with (directory / "node.log").open("ab") as log:
        process = subprocess.Popen(command, cwd=ROOT, stdout=log, stderr=log)

    def ask(commands: Sequence[Arguments]) -> list[Any]:
        with connect(member["client_port"]) as sock:
            sock.sendall(pack(*commands))
            return read_replies(sock, len(commands))

    try:
        eventually(lambda: ask([["DBSIZE"]])[0] in range(100), "a leader", 20)
        yield ask, f"http://127.0.0.1:{member['http_port']}{PAGE}"
    finally:
        process.terminate()
        process.wait(20)


@contextmanager
def keeping_log(directory: Path) -> Iterator[None]:
    """Put back the segments that OWNER ERASE deletes, so that the whole log can be replayed."""
    segments = [*directory.glob("node-1/log-*.seg")]
    for each in segments:
        (directory / each.name).hardlink_to(each)
    yield
    for each in segments:
        (directory / each.name).replace(each)


def let_them_work(ask: Any) -> None:
    """Turns in which some answer and some do not, until the first ones are forgotten."""
    done = 0
    while done < TURNS:
        reply = ask([["INTERVAL", "CURRENT"]])[0] or []  # none may be open
        number = int(dict(zip(reply[::2], reply[1::2], strict=False)).get(b"interval") or 0)
        if number > done:
            done = number
            names = ["always", "noisy", "gone", *(["seldom"] if number % 2 else [])]
            ask([["FOLLOWER", "REPORT", name, number, "done"] for name in names])
        time.sleep(0.01)


def write(name: str) -> Path:
    """Has a node make NAME.tar.gz."""
    made = archive_of(name)
    if made.exists():
        raise SystemExit(f"{made}: is there, and stays as it was released. A new release has a new VERSION")
    with tempfile.TemporaryDirectory() as work:
        directory = Path(work)
        os.environ |= zone_with_midnight(directory, int(time.time()) + MIDNIGHT_S)
        first_plan = PLAN | {"pool": 0}  # points are claimed and paid only while the plan pays nothing
        with running(directory, 150, first_plan) as (ask, url):
            ask(BEFORE)
            set_terms(ask, url)
            set_owners(ask, url)
            let_them_work(ask)
            eventually(lambda: closed_period(ask), "a closed period", 20)
        # No turn is judged while the node is asked.
        with running(directory, HOUR_MS, first_plan) as (ask, url):
            ask(AFTER)
            since_0_11.store(ask, *PAID_POINTS)
        with keeping_log(directory), running(directory, HOUR_MS, PLAN) as (ask, url):
            questions = pay_period(ask, url, directory)
            questions += QUESTIONS
            ask([["RAFT", "SNAPSHOT"]])
            ask([["SET", "between", "two snapshots"]])
            ask([["RAFT", "SNAPSHOT"]])
            replies = ask(questions)
            at_ms = time.time_ns() // 1_000_000
        known = [[words, answer(words, reply)] for words, reply in zip(questions, replies, strict=True)]
        answers = directory / "answers.json"
        answers.write_text(json.dumps({"at_ms": at_ms, "answers": known}, indent=1))
        with tarfile.open(made, "w:gz") as archive:
            for path in (answers, *sorted((directory / "node-1").iterdir())):
                if path.suffix != ".tmp":
                    archive.add(path, path.relative_to(directory), filter=_anonymous)
    return made


def _anonymous(info: tarfile.TarInfo) -> tarfile.TarInfo:
    info.uid = info.gid = info.mtime = 0
    info.uname = info.gname = ""
    return info


if __name__ == "__main__":
    print(write(VERSION))
    subprocess.run([sys.executable, "-m", "tests.released.logs.recorder", ROOT, VERSION], check=True)
