"""`super-node cli WORDS…`: sends commands to the cluster, with the login from config.yaml.

Without arguments it reads commands from a prompt, or from standard input until the first error. Commands need
not be idempotent, so a command is resent to another node only after CLUSTERDOWN, which guarantees that it was
not executed.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import wait
from contextlib import closing, suppress
from importlib import import_module
from typing import Any

from super_node.cli.options import add_json, command_line, whole_number
from super_node.cli.output import failed
from super_node.cli.shell.session import ShellSession
from super_node.cli.shell.text import escape_unprintable, in_one_line, split_line, to_json, to_text
from super_node.commands import READ, WRITE, Command, lookup
from super_node.raft.application.failures import PAUSED
from super_node.raft.cli.options import add_config
from super_node.raft.settings import ConfigError, Member
from super_node.raft.text.formatting import numbered
from super_node.remote.cluster import UnavailableError
from super_node.remote.link import Address, LinkLost, client_address, client_settings
from super_node.remote.nearest import nearest
from super_node.runtime.program import PROGRAM
from super_node.runtime.threads import DaemonThreads
from super_node.settings import SecuritySettings

_OWN_OPTIONS = ("--json", "--node", "--config")
HEAD_START_S = 0.05  # of the first node; no other node can be noticeably nearer


class ShellError(Exception):
    """No further command can be sent. The message says why, and whether the last command was executed."""


class ShellClient:
    """Connects to the first node that is available, and stays there.

    A transaction, a login or a subscription belongs to its connection. Raises ShellError.

    status: the command line to suggest if no node is available.
    only_command: empty for a prompt or a script. If it suits any node, the nearest node is chosen instead."""

    def __init__(
        self, nodes: Sequence[Member], security: SecuritySettings, status: str, only_command: list[bytes]
    ) -> None:
        self._untried = list(nodes)
        self._only_command = only_command
        self._security = security
        self._used = False
        self.in_transaction = False
        try:
            self.session = self._next_session()
        except UnavailableError as error:
            ids_by_reason: dict[str, list[str]] = {}
            for each in nodes:
                ids_by_reason.setdefault(error.failures[client_address(each)], []).append(str(each.id))
            reasons = (f"{numbered('node', ids)}: {reason}" for reason, ids in ids_by_reason.items())
            raise ShellError(f"nothing was sent: {'; '.join(reasons)}. `{status}` shows details") from error

    def close(self) -> None:
        """Close the connection."""
        self.session.close()

    def _next_session(self) -> ShellSession:
        """Connect to a node that has not been tried yet. Raises UnavailableError."""
        reasons: dict[Address, str] = {}
        while self._untried:
            session, failures = self._connect()
            reasons |= {client_address(node): str(why) for node, why in failures.items()}
            self._untried = [each for each in self._untried if each not in failures]
            if session is not None:
                self._untried.remove(session.member)
                return session
        raise UnavailableError(reasons)

    def _connect(self) -> tuple[ShellSession | None, dict[Member, Exception]]:
        """Try the first untried node. If it is slow and the command allows it, also try the others."""
        first = self._untried[0]
        first_attempt = DaemonThreads().submit(ShellSession, first, self._security)
        wait([first_attempt], HEAD_START_S)

        nodes = [first]
        if not first_attempt.done() and _suits_any_node(self._only_command):
            nodes = self._untried

        def connect(node: Member) -> ShellSession:
            return first_attempt.result() if node is first else ShellSession(node, self._security)

        return nearest(nodes, connect, lambda session: nodes.index(session.member))

    def replies(self, words: Sequence[bytes]) -> Iterator[Any]:
        """The command's reply; after SUBSCRIBE all messages, without an end. Raises ShellError."""
        name = words[0].upper()
        reply = self._ask(words)
        while not self._used and isinstance(reply, Exception) and str(reply).startswith("CLUSTERDOWN"):
            try:
                other = self._next_session()
            except UnavailableError:
                break
            self.close()
            self.session = other
            previous, reply = reply, self._ask(words)
            if str(previous) == PAUSED and str(reply).startswith("CLUSTERDOWN"):
                reply = previous  # an old node does not know why it has no leader
        self._used = True
        if name in (b"EXEC", b"DISCARD", b"RESET") or (name == b"MULTI" and reply == b"OK"):
            self.in_transaction = name == b"MULTI"
        yield reply
        if not isinstance(reply, list):
            return
        try:
            if name in (b"UNSUBSCRIBE", b"PUNSUBSCRIBE", b"SUNSUBSCRIBE"):  # a reply for each channel
                yield from (self.session.receive() for _ in words[2:])
            while name in (b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE"):
                yield self.session.next_message()
        except LinkLost as error:
            raise ShellError(
                f"node {self.session.member.id}: {error}. No further messages will arrive"
            ) from error

    def _ask(self, words: Sequence[bytes]) -> Any:
        try:
            self.session.send(words)
            return self.session.receive()
        except LinkLost as error:
            fate = "The command may or may not have been executed, and was not sent again"
            if self.in_transaction and words[0].upper() != b"EXEC":
                fate = "The transaction was not executed"
            raise ShellError(f"node {self.session.member.id}: {error}. {fate}") from error


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node cli`."""
    parser.description = (
        "Send a command to the cluster, with the TLS settings and the login from the configuration. "
        "Without a command, open an interactive shell, or run the lines of standard input until one "
        "fails."
    )
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "--node",
        type=whole_number,
        metavar="N",
        help="connect to node N (default: the first running node in the configuration; for a single read or "
        "write, the nearest)",
    )
    parser.add_argument(
        "words",
        nargs=argparse.REMAINDER,
        metavar="WORDS",
        help="a command and its arguments, such as REWARD BALANCE w-1; put options before the command",
    )


def run(options: argparse.Namespace) -> int:
    """Prints the replies; 0, or 1 after an error reply or without an answer. Raises ConfigError."""
    words = [os.fsencode(word) for word in _command(options.words)]
    settings = client_settings(options.config)
    nodes = settings.cluster.nodes
    if options.node is not None:
        nodes = (settings.member(options.node, str(options.config)),)
    status = command_line(options.config, "status")
    try:
        with closing(ShellClient(nodes, settings.security, status, words)) as client:
            if not words and sys.stdin.isatty():
                return _prompt(client, options.json)
            if not words:
                _script(client, options.json)
            elif not _say(client, words, options.json):
                return 1
            if client.in_transaction:
                raise ShellError(
                    "MULTI without EXEC executes nothing: pass the whole transaction on standard input"
                )
    except ShellError as error:
        return failed("cli", escape_unprintable(str(error)))
    return 0


def _suits_any_node(words: list[bytes]) -> bool:
    """Whether the command has the same effect and reply on every node. Unknown for a prompt or a script.

    Some admin commands on replicated state also depend on the node, such as ACL SETUSER on its users file."""
    if not words:
        return False

    import_module("super_node.machine.machine")  # describes the reads and writes, and is slow to import
    command = lookup(words)
    return isinstance(command, Command) and command.kind in (READ, WRITE) and not command.admin


def _command(words: list[str]) -> list[str]:
    """The words to send. Raises ConfigError for what argparse would take for an option before them, also cut
    short: the command would reach another cluster or node than was meant, and with more words."""
    if words[:1] == ["--"]:
        return words[1:]
    for word in words:
        name = word.partition("=")[0]
        if len(name) > 2 and any(option.startswith(name) for option in _OWN_OPTIONS):
            ways = (
                f"Put the option before the command, or use `{PROGRAM} cli -- ARGUMENTS…` to send it as an "
                "argument"
            )
            raise ConfigError(name, f"follows the command, so nothing was sent. {ways}", "cli")
    return words


def _say(client: ShellClient, words: Sequence[bytes], as_json: bool) -> bool:
    """Prints the replies to a command; whether there was no error among them. Raises ShellError."""
    good, messages = True, words[0].upper().endswith(b"SUBSCRIBE")
    for reply in client.replies(words):
        good = good and not any(
            isinstance(x, Exception) for x in (reply if isinstance(reply, list) else [reply])
        )
        show = to_json if as_json else in_one_line if messages else to_text
        print(
            show(reply),
            file=sys.stderr if isinstance(reply, Exception) and not as_json else sys.stdout,
            flush=True,
        )
    return good


def _script(client: ShellClient, as_json: bool) -> None:
    """Runs the lines of standard input until one fails: the next may rely on it. Raises ShellError."""
    for number, read in enumerate(sys.stdin.buffer, 1):
        line = read.removeprefix(b"\xef\xbb\xbf").strip()
        try:
            words = [] if line.startswith(b"#") else split_line(line)
        except ValueError as error:
            raise ShellError(
                f"line {number}: {error}. Neither this line nor any later line was sent"
            ) from None
        try:
            good = not words or _say(client, words, as_json)
        except ShellError as error:
            raise ShellError(f"line {number}: {error}. No later line was sent") from error
        if not good:
            raise ShellError(f"line {number} failed. No later line was sent")


def _prompt(client: ShellClient, as_json: bool) -> int:
    """Runs what is typed until Ctrl-D, `quit` or `exit`. Raises ShellError."""
    with suppress(ImportError):
        import_module("readline")  # input() then lets people edit, and recall lines; none is saved
    while True:
        prompt = f"node {client.session.member.id}{' (MULTI)' if client.in_transaction else ''}> "
        try:
            words = split_line(os.fsencode(input(prompt if sys.stdout.isatty() else "")))
        except EOFError:
            print(file=sys.stderr)
            return 0
        except ValueError as error:
            failed("cli", error)
            continue
        match [word.lower() for word in words]:
            case [b"quit" | b"exit"]:
                return 0
            case [b"help" | b"?"]:
                print(
                    "REWARD HELP, FOLLOWER HELP, RAFT HELP and ACL HELP list their commands; quit exits the "
                    "shell."
                )
            case [_, *_]:
                _say(client, words, as_json)
