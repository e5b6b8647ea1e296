"""Everything that people's programs can use of super node, as one tree of names: a running node tells most.

A leaf says what a name means: the type of a value, a fixed word, a default. None: there was no value.

surface.yaml has what the latest release offers. A name may go or get another meaning only with a line in
deliberate.txt.

    .venv/bin/python -m tests.released.surface      records this release, in place of the previous one
"""

from __future__ import annotations

import contextlib
import inspect
import io
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec
import redis
import yaml

import super_node
from super_node import raft, settings
from super_node.cli.main import COMMANDS as CLI_COMMANDS
from super_node.database import client as database_client
from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from super_node.settings.shared import SHARED_KEYS
from super_node.status import NodeStatus
from super_node.status.problems import Code
from super_node.web.views import ROUTES
from tests.support.cluster import ROOT, Cluster
from tests.support.ports import free_port
from tests.support.waiting import eventually

FILE = Path(__file__).with_name("surface.yaml")
Tree = dict[str, Any]
EMPTY: tuple[Any, ...] = (None, [], {})

# Sent one after the other, for each kind of reply at least one. What is said twice is a retry, which has a
# meaning as well. {turn}: the interval in which w has a turn. NEXT: wait until the next interval has begun.
# {url}: a page of the node itself. MISSED: wait until t has missed a turn.
COMMANDS = """
PING / ECHO a / SELECT 0 / CLIENT ID / CLIENT LIST / CLIENT INFO / CLIENT GETNAME / CLIENT SETNAME a / TIME
INFO / CONFIG GET port / SET a 1 / SET a 2 NX / SET a 2 XX GET / SET a 3 IFEQ 2 / SET a 3 IFEQ 9
SET a 1 EX 9 / GET a / SET a 1 PXAT 99999999999999 / SET a 1 KEEPTTL / GET no / GETEX a PERSIST / APPEND a 1
STRLEN a / INCR a / INCRBY a 2 / DECR a / DECRBY a 2 / TYPE a / TYPE no / EXPIRE a 9 / PEXPIRE a 9999 / TTL a
PTTL a / PERSIST a / MSET b 1 c 2 / MSETNX b 1 d 2 / MGET a no / EXISTS a b / KEYS * / SCAN 0
SCAN 0 MATCH a* COUNT 5 / DBSIZE / GETDEL b / DEL c / WATCH a / MULTI / INCR b / EXEC / MULTI / DISCARD
UNWATCH / ONCE s 1 INCR a / ONCE s 1 INCR a / ONCE s 1 INCR b / GET / INCR c d / HELLO 3 / RAFT INFO
SLOWLOG RESET / RAFT SNAPSHOT / SLOWLOG GET
RAFT LEADER / RAFT MEMBERS / RAFT DIGEST / RAFT BACKUP OPEN / RAFT BACKUP CLOSE 9
RAFT REMOVE 9 / RAFT TRANSFER 9 / CLUSTER SLOTS / CLUSTER SHARDS / CLUSTER NODES / CLUSTER INFO
CLUSTER MYID / CLUSTER KEYSLOT a / READONLY / READWRITE / ACL WHOAMI / ACL LIST / SLOWLOG LEN
LATENCY LATEST / FOLLOWER JOIN w 1.0 1.2.3.4:5 / FOLLOWER JOIN w 1.0 / FOLLOWER JOIN v 2.0
FOLLOWER JOIN x 1.0 / FOLLOWER REPORT x 99999 a / FOLLOWER REPORT x 99998 a / FOLLOWER REPORT x 99997 a
FOLLOWER PARDON x why / FOLLOWER JOIN y 1.0 / FOLLOWER LEAVE y / FOLLOWER INFO w / FOLLOWER INFO no
FOLLOWER LIST / FOLLOWER LIST 0 COUNT 2 STATE active / FOLLOWER REPORT w {turn} hello
FOLLOWER REPORT w {turn} hello / INTERVAL CURRENT / NEXT / INTERVAL SHOW 1 / REWARD BALANCE w
REWARD BALANCE no / REWARD CLAIM w 1 i1 / REWARD CLAIM w 1 i1 / REWARD CLAIM w 2 i1
REWARD CLAIM node-1 1 i1 / REWARD CLAIM x 9999 i2 / REWARD CLAIM x 9999 i2 / REWARD CLAIM w 0 i3
SETNX e 1 / SETEX e 9 1 / PSETEX e 9999 1 / GETSET e 2 / GETRANGE e 0 1 / TOUCH e / EXPIREAT e 4000000000
PEXPIREAT e 4000000000000 / EXPIRETIME e / PEXPIRETIME e / COPY e f / RENAME f g / RENAMENX g e / RENAME no e
DELEX e IFEQ 2 / UNLINK g / EVALSHA 4d15273b16b10c15e1d9202cbe93c959ab7d250b 1 e 5 / EVAL no 0
SCRIPT EXISTS no / SCRIPT LOAD no / SCRIPT FLUSH / FLUSHDB
FOLLOWER NOTIFY w a@example.org DAILY / FOLLOWER NOTIFY w nowhere / FOLLOWER NOTIFY w OFF / NOTICE LIST 99999
NOTICE FOLLOWERS 0 / NOTICE LEASE r 9999 / NOTICE LEASE s 9999 / NOTICE MARK 1 a b / NOTICE MARKS 0
FOLLOWER CHECK u ftp://a / FOLLOWER CHECK u {url} / FOLLOWER CHECK u OFF / FOLLOWER WEIGHT u 2
FOLLOWER WEIGHT no 2 / FOLLOWER AWAY u now 60 why / FOLLOWER AWAY u +99 99999 why / FOLLOWER BACK u
FOLLOWER BACK u 1 / FOLLOWER CHECK t {url} STATUS 418 TEXT a WITHIN 400 / FOLLOWER AWAY t +3600 60 why
MISSED / FOLLOWER INFO t
OWNER SET o NAME O EMAIL o@example.org ACCOUNT DE89370400440532013000 / OWNER LIST
FOLLOWER SET t NAME T GROUP g OWNER o / FOLLOWER SET no GROUP g / FOLLOWER RETIRE v / FOLLOWER JOIN v 3.0
FLEET LEASE r 9999 / FLEET APPLY r FOLLOWER SET w OWNER o / FLEET APPLY s OWNER SET o / FLEET LIST
FLEET ANNOUNCE a +1d 1h why GROUP g WEEKLY UTC / FLEET WINDOWS / FLEET CANCEL a / FLEET TEST {url}
FLEET EXCUSE e -1s now why FOLLOWER t / FLEET AUDIT / FOLLOWER AUDIT t / PERIOD LIST / REWARD UNPAID
REWARD SETTLE w no / NOTICE FAILING 0 / NOTICE OFFER r 9999 1 / NOTICE DOWNTIME 0
NOTICE WARN 2020-01 t 1000 90 / SETTINGS SET web.public true / SETTINGS SHOW / SETTINGS SECRETS
NODE SITE 1 Bern / NODE SITES
NODE INVITE abababababababababababababababababababababababababababababababab 60 0
FLEET CORRECT c no 2020-01 why WEIGHT 2 / FLEET WITHDRAW c no why / LOGIN PROPOSALS / LOGIN DECIDE 1 REJECT
OWNER SET left / OWNER UNSETTLED left / OWNER ERASE left / MONEY BANK [] / MONEY DOUBTS 0
MONEY IDS / MONEY REJECTIONS 0 / FLEET RECORDS e 0 / FLEET REVERT c no why / NODE OVERRULE no
REWARD TOP 2 / REWARD HISTORY w COUNT 1 / REWARD ADJUST w 5 why a1 / REWARD PAYOUT p 0 / FLUSHALL
"""
REWARDS = {"interval_ms": 1000, "penalty": 1, "max_spam": 2, "ban_threshold": 4, "ban_cooldown_s": 1}
PAGES = "/ /cluster /status /health/live /health/ready /metrics /f/w /o/o /public /api/v1/followers/t"
PLAN = {"currency": "EUR", "pool": 0}  # a plan that pays anything forbids a payout of points
SUBCOMMANDS = {
    "fleet": "apply export list test excuse window push correct withdraw",
    "money": "balances payments entries adjust move undo confirm return reopen reconcile",
    "plan": "show set",
    "settings": "show set",
    "certs": "init node client",
}
NODE = """__init__ start stop wait status handle_client start_election send_heartbeat handle_append_entries
handle_request_vote send_ping_request send_request_vote_request reset_election reset_election_timeout
become_leader has_responded is_raft_leader ping_nodes turn iterate measure ping_all publish_status
propose query watch add_member remove_member transfer_leadership replay"""
CLIENT = "__init__ propose query watch add_member remove_member transfer_leadership close"


def lost(before: Any, now: Any, name: str = "") -> Iterator[str]:
    """Names everything that `now` lacks, or gives another meaning."""
    if before in EMPTY or now in EMPTY:  # by chance: no follower had been banned, say
        return
    if isinstance(before, dict) and isinstance(now, dict):
        for key, each in before.items():
            here = f"{name} › {key}" if name else key
            if key in now:
                yield from lost(each, now[key], here)
            else:
                yield f"{here}: gone"
    elif isinstance(before, list) and isinstance(now, list) and len(before) == len(now):
        for each, its in zip(before, now, strict=True):
            yield from lost(each, its, name)
    elif isinstance(before, list) and isinstance(now, list) and len(before) == 1:
        for its in now:  # the items differ by chance, if some of them lack a value
            yield from lost(before[0], its, name)
    elif now not in (before, with_optional_arguments(before)):
        yield f"{name}: was {before}, is {now}"


def with_optional_arguments(leaf: Any) -> Any:
    """A command may gain optional arguments, which makes its arity negative."""
    return re.sub(r"^arity (?=\d)", "arity -", leaf) if isinstance(leaf, str) else leaf


def surface(directory: Path, enough: Callable[[Tree], bool]) -> Tree:
    """The whole tree. What comes in its own time, as outcomes do, is looked for until there is `enough`."""
    found: Tree = {
        "options": options(),
        "settings": json.loads(msgspec.json.encode(settings.Settings())),
        "shared settings": dict.fromkeys(SHARED_KEYS, "shared"),
        "problem codes": dict.fromkeys(map(str, Code), "code"),
        "routes": routes(),
        "environment": environment(),
        "python": python(),
    }
    with EmbeddedServer(directory / "mongo", port=free_port()) as server:
        mongodb, checks = {"uri": server.uri, "name": "surface"}, {"networks": ["127.0.0.1"]}
        cluster = Cluster(
            directory, 1, rewards=REWARDS, database=mongodb, checks=checks, payouts=PLAN, web={"public": True}
        )
        config = ("--config", str(cluster.config))
        try:
            cluster.start()
            cluster.leader()
            codes = {
                "status, all well": run("status", *config)[0],
                "wrong option": run("--no-such-option")[0],
            }
            with listening(cluster) as heard:
                found |= commands(cluster)
                while True:
                    found |= {"events": heard(), "http": http(cluster), "mongodb": documents(server.uri)}
                    if enough(found):
                        break
            command = [sys.executable, ROOT / "super_node.py", "--id", "1", *config]
            codes["data in use"] = subprocess.run(command, capture_output=True, check=False).returncode
            cluster.kill(1, sig=signal.SIGTERM)
            codes["SIGTERM"] = cluster.exit_code(1)
            codes["status, nobody answers"] = run("status", *config)[0]
        finally:
            cluster.stop()
    return found | {"exit codes": codes}


def shape(value: Any) -> Any:
    """Names, types and fixed words of a reply, without what changes from call to call."""
    if isinstance(value, dict):
        return {str(name): shape(each) for name, each in value.items()}
    if isinstance(value, list | tuple):
        shapes = [shape(each) for each in value if each is not None]
        alike = len({str(each) for each in shapes}) == 1 or len(shapes) > 6
        return shapes[:1] if alike else shapes
    if isinstance(value, redis.ResponseError):
        code = re.match("[A-Z]{3,}", str(value))
        return f"error {code[0] if code else 'ERR'}"
    if isinstance(value, str) and value.startswith('{"'):
        return shape(json.loads(value))
    if isinstance(value, str):
        fields = re.findall(r"(?m)^([a-z_0-9]+):|(\S+)=", value)
        if len(fields) > 1:
            return dict.fromkeys((re.sub(r"\d+$", "N", "".join(field)) for field in fields), "text")
        return re.sub(r"\d+", "N", value) if re.fullmatch(r"[A-Z]{2,}( \d+)*", value) else "text"
    return {"int": "number", "float": "number", "NoneType": None}.get(
        type(value).__name__, type(value).__name__
    )


def run(*words: str) -> tuple[int, str]:
    """The exit code and the output of a command of super_node.py."""
    out = io.StringIO()
    with contextlib.redirect_stdout(out), contextlib.redirect_stderr(out):
        try:
            code = super_node.main(words)
        except SystemExit as left:
            code = int(left.code or 0)
    return code, out.getvalue()


def options() -> Tree:
    """The commands of super_node.py with what each takes."""
    found: Tree = {}
    subcommands = [f"{name} {each}" for name, names in SUBCOMMANDS.items() for each in names.split()]
    with mock.patch.dict(os.environ, COLUMNS="200"):
        for name in ("super_node.py", *CLI_COMMANDS, *subcommands):
            text = run(*(() if name == "super_node.py" else name.split()), "--help")[1]
            flags = re.findall(r"(?m)^  (?:-h, )?(--[a-z-]+)((?: \S+)?)", text)
            found[name] = {flag: "takes a value" if value.strip() else "switch" for flag, value in flags}
            usage = re.sub(r"\[.*?\]|--\S+ \S+", "", " ".join(text.partition("\n\n")[0].split()))
            optional = re.findall(r"\[([A-Z_]{3,})\]", text.partition("\n\n")[0])
            found[name] |= dict.fromkeys(re.findall(r" ([A-Z_]{3,})(?= |$)", usage) + optional, "argument")
    return found


def environment() -> Tree:
    """Return the variables that the command line reads, apart from the settings."""
    files = [*ROOT.glob("super_node/cli/*.py"), *ROOT.glob("raft/cli/*.py")]
    sources = "\n".join(file.read_text() for file in files)
    names = re.findall(r'"(SUPER_NODE_[A-Z]+)"', sources)
    with mock.patch.object(os.environ, "get", wraps=os.environ.get) as get:
        run("setup", "--help")
    names += [call.args[0] for call in get.call_args_list if call.args[0].startswith("SUPER_NODE_SETUP_")]
    return dict.fromkeys(names, "read")


def routes() -> Tree:
    """Return each method and path of the HTTP port, without the names of the path's variables."""
    return {
        f"{method} {re.sub('<.*?>', '*', route.rule)}": "served"
        for of_endpoint in ROUTES.values()
        for route in of_endpoint
        for method in route.methods
    }


def python() -> Tree:
    """What a program can import, and how it is called."""
    node = {name: parameters(getattr(super_node.RaftNode, name)) for name in NODE.split()}
    clients = {
        name: parameters(each)
        for name, each in vars(database_client).items()
        if inspect.isfunction(each)
        and each.__module__ == database_client.__name__
        and not name.startswith("_")
    }
    machine = {
        name: parameters(getattr(super_node.StateMachine, name))
        for name in (*sorted(super_node.StateMachine.__abstractmethods__), "upgrade")
    }
    client = {name: parameters(getattr(super_node.RaftClient, name)) for name in CLIENT.split()}
    return {
        "super_node": dict.fromkeys(super_node.__all__, "exported") | {"StateMachine": machine},
        "raft": {
            "RaftNode": node,
            "RaftClient": client,
            "raft_node_worker": parameters(raft.raft_node_worker),
        },
        "what RaftNode.status() returns": dict.fromkeys(NodeStatus.__struct_fields__, "field"),
        "settings": {"load_settings": parameters(settings.load_settings), "ConfigError": "class"},
        "database.client": clients | {"DatabaseConfigError": "class"},
    }


def parameters(function: Callable[..., Any]) -> Tree:
    """Where each is given, or that it is given by name, and its default."""
    found: Tree = {}
    every = [each for each in inspect.signature(function).parameters.values() if each.name != "self"]
    for place, each in enumerate(every, 1):
        default = "" if each.default is each.empty else f" = {each.default!r}"
        found[each.name] = ("by name" if each.kind is each.KEYWORD_ONLY else f"argument {place}") + default
    needed = [each.name for each in every if each.default is each.empty]
    return found | {"(must be given)": ", ".join(needed) or "nothing"}


def commands(cluster: Cluster) -> Tree:
    """All commands of the client port, and a reply of each kind."""
    connection = redis.Connection(
        port=cluster.client_ports[1], protocol=3, decode_responses=True, socket_timeout=10
    )

    def ask(*words: object) -> Any:
        connection.send_command(*words)
        try:
            return connection.read_response()
        except redis.ResponseError as error:
            return error

    listed = [each for entry in ask("COMMAND") for each in (entry, *entry[9])]
    known = {name: " ".join([f"arity {arity}", *sorted(flags)]) for name, arity, flags, *_ in listed}
    replies: Tree = {}
    url = f"http://127.0.0.1:{cluster.addresses[1]['http_port']}/health/live"
    for command in re.split(r" / |\n", COMMANDS.strip()):
        if command == "NEXT":
            now = ask("INTERVAL", "CURRENT")["interval"]
            eventually(lambda now=now: ask("INTERVAL", "CURRENT")["interval"] > now, "the next interval")
            continue
        if command == "MISSED":
            eventually(lambda: ask("FOLLOWER", "INFO", "t")["last_miss"], "a failed check", 20)
            continue
        turn = (
            eventually(lambda: ask("FOLLOWER", "INFO", "w")["turn"], "a turn") if "{turn}" in command else 0
        )
        name = f"{command} (again)" if command in replies else command
        replies[name] = shape(ask(*command.format(turn=turn, url=url).split()))
        time.sleep(0.002)  # an AWAY and a BACK in one millisecond would not divide the outage
    connection.disconnect()
    return {"commands": known, "replies": replies}


@contextlib.contextmanager
def listening(cluster: Cluster) -> Iterator[Callable[[], Tree]]:
    """Gives a function that tells what subscribers have heard so far."""
    found: Tree = {}
    with redis.Redis(port=cluster.client_ports[1], decode_responses=True, protocol=2) as client:
        subscriber = client.pubsub(ignore_subscribe_messages=True)
        subscriber.subscribe("turns", "cluster", "rewards:w", "rewards:x")

        def heard() -> Tree:
            until = time.monotonic() + 0.5
            while time.monotonic() < until:
                if message := subscriber.get_message(timeout=0.1):
                    words = re.sub(r"-?\d+", "N", message["data"]).split()
                    kind = " ".join(words[:1] if message["channel"] == "cluster" else words)
                    found.setdefault(message["channel"], {})[kind] = "sent"
            return found

        yield heard
        subscriber.close()


def http(cluster: Cluster) -> Tree:
    """What each path of the HTTP port answers."""

    def get(path: str) -> tuple[str, str]:
        url = f"http://127.0.0.1:{cluster.addresses[1]['http_port']}{path}"
        try:
            with urllib.request.urlopen(url, timeout=10) as answer:
                return f"{answer.status} {answer.headers.get_content_type()}", answer.read().decode(
                    errors="replace"
                )
        except urllib.error.HTTPError as error:
            return f"{error.code} {error.headers.get_content_type()}", error.read().decode(errors="replace")

    found: Tree = {}
    described = json.loads(get("/api/v1/openapi.json")[1])["paths"]
    for path in (
        *PAGES.split(),
        *(f"/api/v1{each.format(id='w', kind='xlsx', owner='o')}" for each in described),
    ):
        kind, text = get(path)
        found[path] = {"answers": kind}
        if kind.endswith("json") and text:
            found[path]["with"] = shape(json.loads(text))
        elif kind.endswith("csv"):
            columns = text.split("\n")[0].split(",")
            found[path]["with"] = {name: f"column {place}" for place, name in enumerate(columns, 1)}
        elif path == "/metrics":
            found[path]["with"] = dict(re.findall(r"(?m)^# TYPE (\S+) (\S+)", text))
    return found


def documents(uri: str) -> Tree:
    """The fields of the documents in MongoDB."""
    found: Tree = {}
    with new_client(uri) as client:
        for name in client["surface"].list_collection_names():
            fields = found[name] = {}
            for document in client["surface"][name].find():
                fields |= {
                    field: value for field, value in shape(document).items() if value or field not in fields
                }
    return found


def main() -> None:
    """Write surface.yaml."""
    until = time.monotonic() + 20  # by then everything has happened once
    with tempfile.TemporaryDirectory() as directory:
        now = surface(Path(directory), lambda _: time.monotonic() > until)
    FILE.write_text(yaml.safe_dump(now, width=110, allow_unicode=True), encoding="utf-8")


if __name__ == "__main__":
    main()
