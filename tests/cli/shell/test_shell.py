"""`super-node cli`: which words reach which node how often, and what is printed."""

from __future__ import annotations

import io
import json
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

import super_node
from super_node.cli.shell.text import in_one_line, split_line, to_json, to_text
from super_node.raft.application.failures import PAUSED
from tests.support.fake_nodes import Encoded, FakeCluster, FakeError, FakeNode, encode, fake_cluster


class Bench:
    """Three nodes that answer by `reply`. heard: each command but HELLO, behind the id of its node."""

    def __init__(self, cluster: FakeCluster, type_in: Callable[..., tuple[int, str, str]]) -> None:
        self.nodes, self.cli = cluster.nodes, type_in
        self.heard: list[tuple[Any, ...]] = []
        self.reply: Callable[[FakeNode, tuple[str, ...]], Any] = lambda *_: "OK"
        self.greet: Callable[[FakeNode], object] = lambda _: None
        cluster.script = self._answer

    def _answer(self, node: FakeNode, words: tuple[str, ...]) -> Any:
        if words[0] == "HELLO":
            self.greet(node)
            return Encoded(b"%1\r\n+proto\r\n:3\r\n")
        self.heard.append((node.node_id, *words))
        return self.reply(node, words)


@pytest.fixture
def bench(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Iterator[Bench]:
    def type_in(*words: str, lines: bytes | None = b"") -> tuple[int, str, str]:
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(lines or b"")))
        monkeypatch.setattr(sys.stdin, "isatty", lambda: lines is None)
        code = super_node.main(["cli", "--config", str(config), *words])
        return code, *capsys.readouterr()

    monkeypatch.setattr("super_node.remote.nearest.EQUALLY_NEAR_S", 60.0)
    with fake_cluster(nodes=3) as cluster:
        config = cluster.config(tmp_path)
        yield Bench(cluster, type_in)


def dies(node: FakeNode, _words: tuple[str, ...]) -> None:
    node.die_after_this()
    raise OSError


def test_words_behind_the_first_are_the_commands_own(bench: Bench) -> None:
    words = ("SET", "-5", "--x", "status", ">secret", "--", "--jsons", "-h", "--id", "", "a b", "--version")
    assert bench.cli(*words) == (0, "OK\n", "")
    assert bench.heard == [(1, *words)]


@pytest.mark.parametrize("late", ["--config other.yaml", "--config=x", "--conf x", "--node=2", "--json"])
def test_an_option_behind_the_command_is_sent_only_after_two_dashes(bench: Bench, late: str) -> None:
    words = ("ACL", "DELUSER", "ann", *late.split())
    code, _, errors = bench.cli(*words)
    assert (code, "cli -- " in errors, bench.heard) == (2, True, [])
    assert bench.cli("--", *words) == (0, "OK\n", "")
    assert bench.heard == [(1, *words)]


def test_it_finds_a_node_that_answers_and_has_a_leader(bench: Bench) -> None:
    bench.nodes[0].kill()
    bench.reply = lambda node, _: FakeError("CLUSTERDOWN not executed") if node.node_id == 2 else 7
    assert bench.cli("INCR", "a") == (0, "7\n", "")
    assert bench.cli("--node", "2", "--json", "INCR", "a") == (
        1,
        '{"error":"CLUSTERDOWN not executed"}\n',
        "",
    )
    code, _, errors = bench.cli("--node", "1", "INCR", "a")
    assert (code, "nothing was sent: node 1: connection refused" in errors) == (1, True)
    assert [each[0] for each in bench.heard] == [2, 3, 2]


@pytest.mark.parametrize("upgraded", [1, 3])
def test_the_pause_of_an_upgrade_is_named_although_old_nodes_reply_too(bench: Bench, upgraded: int) -> None:
    bench.reply = lambda node, _: FakeError(PAUSED if node.node_id == upgraded else "CLUSTERDOWN no leader")
    code, _, errors = bench.cli("GET", "a")
    assert (code, "paused for an upgrade" in errors) == (1, True)


@pytest.mark.slow
@pytest.mark.parametrize("first", [1, 2])
@pytest.mark.parametrize("how", ["arguments", "script", "prompt"])
@pytest.mark.parametrize("said", ["ACL LOAD", "raft snapshot", "RAFT DIGEST", "INFO", "ACL SETUSER a on"])
def test_a_command_about_one_node_goes_to_the_first_that_runs_however_far_it_is(
    bench: Bench, monkeypatch: pytest.MonkeyPatch, said: str, how: str, first: int
) -> None:
    monkeypatch.setattr("super_node.remote.nearest.EQUALLY_NEAR_S", 0.0)
    monkeypatch.setattr("super_node.cli.shell.shell.HEAD_START_S", 0.0)
    bench.greet = lambda node: threading.Event().wait(0.05 * (node.node_id == first))
    for node in bench.nodes[: first - 1]:
        node.kill()
    monkeypatch.setattr("builtins.input", Mock(side_effect=[said, EOFError]))
    lines = None if how == "prompt" else said.encode()
    assert bench.cli(*said.split() if how == "arguments" else (), lines=lines)[0] == 0
    assert bench.heard == [(first, *said.split())]


def test_no_other_node_is_contacted_if_the_first_is_near(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.cli.shell.shell.HEAD_START_S", 60.0)
    greeted = []

    def greet(node: FakeNode) -> None:
        greeted.append(node.node_id)
        threading.Event().wait(0.05)

    bench.greet = greet
    assert bench.cli("GET", "a")[0] == 0
    assert greeted == [1]


def test_a_single_read_does_not_wait_for_a_distant_node(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.remote.nearest.EQUALLY_NEAR_S", 0.0)
    bench.nodes[0].silent = bench.nodes[1].silent = True
    monkeypatch.setattr("super_node.cli.shell.session.REPLY_TIMEOUT_S", 3600.0)
    assert bench.cli("GET", "a")[0] == 0
    assert bench.heard == [(3, "GET", "a")]


@pytest.mark.parametrize("reply", [dies, lambda *_: FakeError("INDETERMINATE may or may not have been")])
def test_a_command_whose_fate_is_unknown_is_not_sent_again(bench: Bench, reply: Any) -> None:
    bench.reply = reply
    code, _, errors = bench.cli("INCR", "a")
    assert (code, "may or may not" in errors, bench.heard) == (1, True, [(1, "INCR", "a")])


def test_lines_go_over_one_connection(bench: Bench) -> None:
    lines = b'\xef\xbb\xbfMULTI\r\n\n# it\'s a comment\nSET "a b" #1\nEXEC'
    assert bench.cli(lines=lines) == (0, "OK\n" * 3, "")
    assert bench.heard == [(1, "MULTI"), (1, "SET", "a b", "#1"), (1, "EXEC")]
    assert bench.cli(lines=b"MULTI\nSET a b")[0] == 1


@pytest.mark.parametrize("reply", [dies, lambda *_: FakeError("CLUSTERDOWN not executed")])
def test_the_rest_of_a_transaction_never_runs_without_its_beginning(bench: Bench, reply: Any) -> None:
    bench.reply = lambda node, words: "OK" if words == ("MULTI",) else reply(node, words)
    code, _, errors = bench.cli(lines=b"MULTI\nINCR a\nINCR b\nEXEC\n")
    assert (code, "line 2" in errors, bench.heard) == (1, True, [(1, "MULTI"), (1, "INCR", "a")])


def test_a_line_that_cannot_be_read_ends_the_input(bench: Bench) -> None:
    code, _, errors = bench.cli(lines=b'SET a "b\nINCR a\n')
    assert (code, "line 1: the quote" in errors, bench.heard) == (1, True, [])


def test_messages_are_printed_until_the_node_is_lost(bench: Bench) -> None:
    def publish(node: FakeNode, _words: tuple[str, ...]) -> Encoded:
        node.die_after_this()
        return Encoded(encode(["psubscribe", "*", 1]) + encode(["pmessage", "*", "turns", "7 9"]))

    bench.reply = publish
    code, printed, errors = bench.cli("PSUBSCRIBE", "*")
    assert (code, printed, "No further messages" in errors) == (
        1,
        "psubscribe * 1\npmessage * turns 7 9\n",
        True,
    )


def test_maps_and_lists_for_eyes_and_for_programs() -> None:
    reply = [{b"id": 1, b"names": [b"a", None]}, [], b"", b"\xff", ValueError("ERR no")]
    assert to_text(reply).splitlines() == [
        "1) id:    1",
        "   names: 1) a",
        "          2) (nil)",
        "2) (empty)",
        '3) ""',
        '4) "\\xff"',
        "5) (error) ERR no",
    ]
    plain = [{"id": 1, "names": ["a", None]}, [], "", {"base64": "/w=="}, {"error": "ERR no"}]
    assert json.loads(to_json(reply)) == plain
    assert to_text(b"a:1\r\nb:2\r\n") == "a:1\nb:2"


@given(st.binary() | st.text(st.sampled_from("a \n\r\x1b\x7f\x9b\u202e\"'\\é")).map(str.encode))
def test_no_reply_can_harm_a_terminal_and_what_is_quoted_can_be_typed_again(value: bytes) -> None:
    for reply in (value, [value], {value: value}, ValueError(value.decode(errors="replace"))):
        assert to_text(reply).replace("\n", "").isprintable()
        assert to_json(reply).isprintable()
    if (shown := in_one_line(value)).startswith('"'):
        assert split_line(shown.encode()) == [value]


@pytest.mark.parametrize("line", [b'SET k {"a":"b"}', b"SET n o'neil's"])
def test_quotes_inside_a_word_are_not_silently_dropped(line: bytes) -> None:
    with pytest.raises(ValueError, match="closing quote"):
        split_line(line)


def test_a_subscription_ends_when_its_node_answers_no_more(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    def falls_silent(node: FakeNode, _words: tuple[str, ...]) -> list[object]:
        node.silent = True
        return ["psubscribe", "*", 1]

    bench.reply = falls_silent
    monkeypatch.setattr("super_node.cli.shell.session.QUIET_S", 0.05)
    code, _, errors = bench.cli("PSUBSCRIBE", "*")
    assert (code, "no answer in time" in errors) == (1, True)


def test_at_the_prompt_an_error_ends_nothing(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    typed = ['GET "a', "", "NOPE", "GET a", "quit"]
    monkeypatch.setattr("builtins.input", lambda _: typed.pop(0))
    bench.reply = lambda _, words: FakeError("ERR unknown") if words == ("NOPE",) else None
    code, printed, _ = bench.cli(lines=None)
    assert (code, printed, typed) == (0, "(nil)\n", [])
