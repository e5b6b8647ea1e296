"""Targets: join tokens, the messages of a join, the answers to `setup`, and `settings set`. None dials."""

from __future__ import annotations

import argparse
import base64
import os
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from unittest import mock

import msgspec

from super_node.cli import settings as settings_command
from super_node.cli.setup import answers, inviter
from super_node.cli.setup.errors import SetupError
from super_node.commands import Error, RefusedError
from super_node.operations import joining
from super_node.operations import settings as shared
from super_node.operations.joining import Grant, Greeting, JoinApplication, Offer, Token
from super_node.raft.settings import ConfigError, Member
from super_node.runtime.asking import ClusterError
from super_node.runtime.rules import NEWEST
from super_node.settings import DatabaseSettings, Settings, settings_from
from super_node.settings.shared import DEFAULTS, SHARED_KEYS, to_json, typed_value, valid_value
from super_node.web.reader import client_for
from super_node.web.views import join
from tests.proof.fuzz.money_targets import IBAN, SCRIPTS, _machine, _project, _run
from tests.proof.fuzz.target import Feed, FuzzFailure, Target, check

NODE = Member(id=1, host="a.invalid", raft_port=1, client_port=2, http_port=3)
TOKEN = Token(b"s" * 16, joining.pin_of(b"ca"), (("a.invalid", 3), ("2001:db8::1", 443)), 1_900_000_000)
APPLICATION = JoinApplication(TOKEN.secret, "c" * 32, b"b" * 16, NODE, "Bern")
NOW_S = 1_800_000_000.0


def _argument(data: bytes) -> str:
    return os.fsdecode(data.replace(b"\0", b""))


# --- Joining


def token(data: bytes) -> None:
    """What a user pastes is refused with the advice to copy it again, or is exactly a token."""
    try:
        found = joining.parse_token(_argument(data))
    except ValueError as error:
        check("invite-node" in str(error), f"no advice in {error!r}")
        raise
    check(joining.parse_token(found.text().upper()) == found, "comes back changed")


def token_content(data: bytes) -> None:
    """Any content under a correct checksum."""
    token(joining.PREFIX.encode() + base64.b32encode(data + zlib.crc32(data).to_bytes(4)).rstrip(b"="))


def join_request(data: bytes) -> None:
    """A member reads an application, and its ledger admits the machine or refuses it."""
    machine = _machine()
    _run(machine, [b"NODE", b"INVITE", joining.invitation_key(TOKEN.secret, "c").encode(), b"60", b"0"])

    def ask(*words: str) -> object:
        if isinstance(reply := _run(machine, [each.encode() for each in words]), Error):
            raise RefusedError(reply)
        return reply

    site = SimpleNamespace(status=lambda: SimpleNamespace(cluster_id="c"))
    visit = SimpleNamespace(http=SimpleNamespace(body=data), site=site)
    with mock.patch.dict(
        vars(join), visit=visit, sessions=SimpleNamespace(client=client_for(ask)), _require_direct=list
    ):
        application, _ = join._application()
        words = "~NODEJOIN", *join._hashes(application), application.site, "1"
    check(application.secret == TOKEN.secret, "another secret is accepted")
    check(ask(*words) == ask(*words), "a retry gets another node id")
    _project(machine)


_REPLIES = (
    Greeting(b"ca", NOW_S, NEWEST, "0.11.0"),
    Offer((NODE,), (1,), {1: "Bern"}, 0, "https://a.invalid", DatabaseSettings()),
    Grant(2, {"cluster": {"name": "c"}}, b"ca", b"key", {"security.users_file": b"user default off"}),
    {"error": "ERR the token has expired"},
)


def join_reply(data: bytes) -> None:
    """A member's reply is understood, or gives an error that is safe to print."""
    feed = Feed(data)
    kind = type(_REPLIES[feed.byte() % len(_REPLIES)])
    response = SimpleNamespace(status=400 if kind is dict else 200, read=lambda _most: data[1:])
    connection = mock.Mock(getresponse=lambda: response)
    try:
        with mock.patch("http.client.HTTPSConnection", lambda *_, **__: connection):
            reply = inviter._request(inviter.Inviter(TOKEN.addresses[0], None), "/join", APPLICATION, kind)
        if isinstance(reply, Greeting):
            inviter._check_greeting(reply, NOW_S, NOW_S)
    except SetupError as error:
        check("\x1b" not in str(error), f"a control sequence in {error!r}")
        raise


# --- Settings

_ANSWERS = {
    "domain": "https://Bücher.example:8443/",
    "email": "Ann@example.org",
    "mail": "mailtos://me:p%40w@example.org:587?smtp=mail.example.org",
    "database": "me:pw@db.example:27017,[::1]/x?tls=true&w=majority",
    "networks": "10.0.0.0/8, fd00::/8; 192.168.1.1",
    "host": "[2001:db8::1]:7200",
    "site": "Zürich 2",
}


def setup_answer(data: bytes) -> None:
    """An answer is refused at once, or gives settings with which a node starts."""
    feed = Feed(data)
    name = [*_ANSWERS][feed.byte() % len(_ANSWERS)]
    options = dict.fromkeys(_ANSWERS) | {name: _argument(feed.rest())}
    with mock.patch("pymongo.synchronous.srv_resolver._resolve", side_effect=FuzzFailure("a DNS query")):
        found = answers.from_options(argparse.Namespace(command="setup", **options))
    tree = {
        "cluster": {"nodes": [found.node or NODE]},
        "web": {"url": found.url},
        "notify": {"mail_server": found.mail},
        "database": {"uri": found.database or DatabaseSettings().uri},
        "checks": {"networks": found.networks or ["public"]},
    }
    try:
        settings_from(msgspec.json.decode(msgspec.json.encode(tree)), check_security=False)
    except ConfigError as error:
        raise FuzzFailure(f"--{name} accepts what config.yaml refuses: {error}") from error


class _Cluster:
    """One state machine with a pay plan."""

    def __init__(self) -> None:
        self.machine = _machine()
        _run(self.machine, SCRIPTS[0][0].split())

    def ask(self, *words: str) -> object:
        reply = _run(self.machine, [each.encode() for each in words])
        if isinstance(reply, Error):
            raise ClusterError(reply)
        return reply.decode() if isinstance(reply, bytes) else reply


def settings_set(data: bytes) -> None:
    """A typed value is refused, or means the same when the nodes read it from the log."""
    feed = Feed(data)
    key = SHARED_KEYS[feed.byte() % len(SHARED_KEYS)]
    value = typed_value(key, _argument(feed.rest()))
    settings_command._check_addresses(key, value)
    try:
        check(to_json(valid_value(key, msgspec.json.decode(to_json(value)))) == to_json(value), "it changes")
    except ConfigError as error:
        raise FuzzFailure(f"the nodes would ignore the value: {error}") from error
    cluster = _Cluster()
    with mock.patch.object(shared, "CALENDAR_WAIT_S", 0):
        shared.change(cluster, key, value)
    shared.show(cluster)
    shared.NodeSettings(Settings()).current(cluster.machine.ledger)
    _project(cluster.machine)


@contextmanager
def _with_apprise() -> Iterator[None]:
    """Loading its plugins must not count as an input's time and memory."""
    settings_command._check_addresses("notify.alerts", ["jsons://a.invalid"])
    yield


def _typed_settings() -> Iterator[bytes]:
    typed = DEFAULTS | {
        "payouts.pool": "1,000.50",
        "payouts.currency": "€",
        "payouts.steps": "{99%: 100%, 90.5%: 50%}",
        "payouts.budgets": "{north: {pool: 100}, south: {rate: 7, steps: {90: 1}}}",
        "payouts.timezone": "Europe/Berlin",
        "payouts.payer_iban": IBAN,
        "web.title": "Our network",
        "web.url": "https://fleet.example.org",
        "notify.mail_server": _ANSWERS["mail"],
        "notify.alerts": "ann@example.org, jsons://hook.example.org/a?b=c,d",
        "notify.heartbeat_url": "https://ping.example.org/a",
    }
    return (bytes([SHARED_KEYS.index(key)]) + text.encode() for key, text in typed.items())


TARGETS = (
    Target("join-token", token, (ValueError,), lambda: [TOKEN.text().encode()]),
    Target(
        "join-token-content",
        token_content,
        (ValueError,),
        lambda: [msgspec.msgpack.encode(TOKEN)],
        packed=True,
    ),
    Target(
        "join-request",
        join_request,
        (RefusedError,),
        lambda: [msgspec.json.encode(APPLICATION)],
        suite_inputs=120,
    ),
    Target(
        "join-reply",
        join_reply,
        (SetupError,),
        lambda: [bytes([at]) + msgspec.json.encode(each) for at, each in enumerate(_REPLIES)],
    ),
    Target(
        "setup-answer",
        setup_answer,
        (ConfigError,),
        lambda: [bytes([at]) + each.encode() for at, each in enumerate(_ANSWERS.values())],
        max_bytes=512,
    ),
    Target(
        "settings-set",
        settings_set,
        (ConfigError, ClusterError),
        _typed_settings,
        max_bytes=512,
        around=_with_apprise,
        suite_inputs=120,
    ),
)
