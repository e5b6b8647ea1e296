"""Sends commands to the cluster and decodes their replies, whether over a connection or inside a node."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Protocol

import msgspec

# Errors that settle nothing: the command was not executed, or nobody knows. An idempotent one may be resent.
TRY_AGAIN = ("CLUSTERDOWN", "BUSY", "INDETERMINATE")
UPGRADE_NEEDED = "this needs the upgrade to finish: upgrade and start all nodes; `status` lists them"


class ClusterError(Exception):
    """The cluster rejected a request, or gave no usable reply."""


class NoPermissionError(ClusterError):
    """The user may not run the command."""


def is_unknown_command(error: str) -> bool:
    """Return whether the error says that this node, or another member, is too old for the command.

    These errors have only the generic code ERR, and released nodes cannot be given another. Their first words
    are therefore part of the protocol."""
    return error.startswith(
        ("the cluster does not know a command yet", "unknown subcommand", "unknown command")
    )


def cluster_error(error: str) -> ClusterError:
    """Return the exception for an error reply, which is `CODE text`, or only the text for ERR."""
    if is_unknown_command(error):
        return ClusterError(UPGRADE_NEEDED)
    return (NoPermissionError if error.startswith("NOPERM") else ClusterError)(error)


class Asker(Protocol):
    """Sends a command and waits for its reply."""

    def ask(self, *command: str) -> Any:
        """Return the reply to a command. Raises ClusterError."""


class BatchAsker(Asker, Protocol):
    """An Asker for long work, which sends many commands at once and cleans up after a failure."""

    def ask_all(self, commands: Sequence[Sequence[str]]) -> list[Any]:
        """Return the replies to pipelined commands, with a ClusterError in place of each error reply.

        The whole batch may be sent again after a failover. Raises ClusterError if no reply is definite."""

    def try_once(self, *command: str) -> None:
        """Send a command whose outcome does not matter. It is not retried, and a failure is ignored."""


def ask_json[Decoded](cluster: Asker, kind: type[Decoded], *words: str) -> Decoded:
    """Send a command whose reply is JSON of this type. Raises ClusterError."""
    answer = cluster.ask(*words)
    try:
        return msgspec.json.decode(answer, type=kind)
    except (msgspec.MsgspecError, TypeError) as problem:
        raise ClusterError(f"invalid reply to {' '.join(words[:2])}: {str(answer)[:100]!r}") from problem


def fields(answer: Any) -> dict[str, Any]:
    """Return a reply's named fields, whether they came as a map or as field, value, field, value."""
    if isinstance(answer, dict):
        return {str(name): value for name, value in answer.items()}
    if isinstance(answer, list):
        return {str(name): value for name, value in zip(answer[::2], answer[1::2], strict=False)}
    return {}


def parse_info(text: str) -> dict[str, str]:
    """The `key:value` lines of RAFT INFO; other lines (comments, blanks) are left out."""
    pairs = (line.partition(":") for line in text.splitlines() if ":" in line and not line.startswith("#"))
    return {key.strip(): value.strip() for key, _, value in pairs}
