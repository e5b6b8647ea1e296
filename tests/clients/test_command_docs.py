"""COMMAND and COMMAND DOCS, and the syntax in every command's description."""

from __future__ import annotations

import os
import pty
import select
import subprocess
import termios
from collections.abc import Sequence
from typing import Any

import pytest

import super_node.server.assembly  # noqa: F401  # all commands are known
from super_node.clients.command_docs import Argument, parse_arguments
from super_node.commands import ANY, COMMANDS, NO_KEY, Command
from tests.clients.clients_support import Harness, Wire, resp
from tests.machine.machine_support import RealRedis
from tests.support.examples import for_each
from tests.support.waiting import eventually


def ways(sequence: Sequence[Argument]) -> set[tuple[str, ...]]:
    """Every way to give these arguments, with the role of each word; what may repeat, up to three times."""
    if not sequence:
        return {()}
    first, rests = sequence[0], ways(sequence[1:])
    if first.type == "oneof":
        bodies = {way for part in first.parts for way in ways([part])}
    elif first.type == "block":
        bodies = ways(first.parts)
    else:
        bodies = {() if first.type == "pure-token" else (role(first),)}
    token = ("other",) * bool(first.token)
    heads = [token + body * times for body in bodies for times in ((1, 2, 3) if first.multiple else (1,))]
    return {head + rest for head in heads + [()] * first.optional for rest in rests}


def role(word: Argument) -> str:
    """Cluster clients route a sharded channel as they do a key."""
    if word.type == "key" or word.name == "shardchannel":
        return "key"
    return "numkeys" if word.name == "numkeys" else "other"


@for_each(COMMANDS.values(), name=lambda spec: spec.name.decode())
def test_the_syntax_agrees_with_the_words_and_the_keys(spec: Command) -> None:
    """A new command needs its arguments behind its name, as clients/command_docs.py says."""
    named = len(spec.name.split())
    all_ways = list(ways(parse_arguments(spec)))
    counts = [named + len(way) for way in all_ways]
    assert min(counts) == spec.fewest
    assert spec.most in (max(counts), ANY)  # with ANY the command itself refuses the rest, as in Redis
    for way in all_ways:
        places = [at for at, word in enumerate(way, named) if word == "key"]
        first, last, step = spec.keys
        if spec.keys != NO_KEY:
            assert places == list(range(named + len(way)))[first : last + 1 or None : step]
        elif places and spec.container != b"PUBSUB":
            assert way[places[0] - named - 1] == "numkeys"


@pytest.mark.parametrize(
    "use", ["GET [key", "GET key]", "GET []", "GET key |", "GET key ...", "GET [a ... b]"]
)
def test_what_is_not_in_the_notation_is_refused(use: str) -> None:
    with pytest.raises(ValueError, match=r"missing|cannot"):
        parse_arguments(COMMANDS[b"GET"]._replace(use=use))


def as_map(flat: Any) -> dict[bytes, Any]:
    return dict(zip(flat[::2], flat[1::2], strict=True))


def shape(doc: dict[bytes, Any]) -> list[object]:
    """The arguments of an answer in RESP2, without their names and without IFEQ, which Redis 7 lacks."""
    return [
        (each[b"type"], each.get(b"token"), each.get(b"flags"), shape(each))
        for each in map(as_map, doc.get(b"arguments", []))
        if each.get(b"token") != b"IFEQ"
    ]


@pytest.mark.parametrize(
    "name", ["SET", "GETEX", "MSET", "DEL", "EXPIRE", "SCAN", "HELLO", "AUTH", "INFO", "TIME"]
)
def test_arguments_are_those_of_redis(harness: Harness, real_redis: RealRedis, name: str) -> None:
    connection = harness.redis(protocol=2).connection_pool.get_connection()
    connection.send_command("COMMAND", "DOCS", name)
    theirs: Any = real_redis("COMMAND", "DOCS", name)
    assert shape(as_map(connection.read_response()[1])) == shape(as_map(theirs[1]))


@pytest.mark.parametrize("protocol", [2, 3])
def test_command_and_its_subcommands(harness: Harness, protocol: int) -> None:
    client = harness.redis(protocol=protocol)
    commands = client.command()
    assert client.command_count() == len(commands) == len(client.command_list())
    assert commands["set"]["arity"] == -3
    assert commands["set"]["first_key_pos"] == 1
    assert commands["mset"]["step_count"] == 2
    assert "write" in commands["set"]["flags"]
    assert "readonly" in commands["get"]["flags"]
    assert "pubsub" in commands["subscribe"]["flags"]
    subcommands = {bytes(sub[0]) for sub in commands["follower"]["subcommands"]}
    assert b"follower|join" in subcommands
    assert set(commands) == {(spec.container or name).decode().lower() for name, spec in COMMANDS.items()}
    answer = client.execute_command("COMMAND INFO", "get", "nosuch")
    assert answer.keys() == {"get"} if isinstance(answer, dict) else len(answer) == 2


def test_command_docs(wire: Wire) -> None:
    wire.send(resp(b"COMMAND", b"DOCS", b"get", b"nosuch"))
    wire.expect(b"*2\r\n$3\r\nget\r\n*8\r\n$7\r\nsummary\r\n")


@pytest.mark.needs_tool("redis-cli")
def test_redis_cli_shows_the_syntax_while_one_types(harness: Harness) -> None:
    keyboard, terminal = pty.openpty()
    # redis-cli asks a terminal without a width where its cursor is, and waits.
    termios.tcsetwinsize(terminal, (24, 200))
    screen = bytearray()

    def shows(text: bytes) -> bool:
        if select.select([keyboard], [], [], 0)[0]:
            screen.extend(os.read(keyboard, 65536))
        return text in screen

    with subprocess.Popen(
        ["redis-cli", "-p", str(harness.server.port)],
        stdin=terminal,
        stdout=terminal,
        env={"PATH": os.environ["PATH"], "TERM": "xterm", "REDISCLI_HISTFILE": os.devnull},
    ) as program:
        try:
            eventually(lambda: shows(b"> "))
            os.write(keyboard, b"follower join ")
            eventually(lambda: shows(b"name version [address]"))
        finally:
            program.kill()
            os.close(keyboard)
            os.close(terminal)
