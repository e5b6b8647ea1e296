"""The RAFT commands that transfer the leadership, change the members, and take or stream snapshots.

The worker, which is the thread that runs the Raft loop, executes these commands directly, instead of applying
them to the state machine. Each function parses the arguments, and calls the part of the node that `on` names.
"""

from __future__ import annotations

from functools import partial

import msgspec

from super_node.commands import COMMANDS, LEADER, NODE, Arguments, Reach, RefusedError, command, wrong_use
from super_node.raft.core.configuration import Server
from super_node.raft.request import Request
from super_node.raft.worker.membership import Membership
from super_node.raft.worker.snapshots import Snapshots
from super_node.raft.worker.transfers import Transfers
from super_node.server.snapshot_streams import SnapshotStreams
from super_node.settings import Member

_admin = partial(command, reach=Reach.NOTHING, admin=True, group="cluster")


@_admin(
    "RAFT TRANSFER [id]",
    LEADER,
    on=Transfers,
    arity=(2, 3),
    help="Transfers the leadership, optionally to the given member",
)
def transfer(transfers: Transfers, request: Request, now: float) -> None:
    """Begin a transfer of the leadership. Without an id, the Raft chooses the new leader."""
    words = request.commands[0]
    target = _number(words[2], "id") if len(words) == 3 else None
    transfers.begin(target, request, now)


@_admin(
    "RAFT BACKUP OPEN | READ index offset | CLOSE index",
    NODE,
    on=SnapshotStreams,
    arity=(3, 5),
    reach=Reach.EVERYTHING,
    help="Streams this node's newest snapshot",
)
def backup(streams: SnapshotStreams, request: Request, now: float) -> None:
    """Open, read or close a snapshot for a client that makes a backup.

    OPEN replies with [index, term, size] of the newest snapshot. READ replies with at most PIECE_BYTES of the
    snapshot's file, or with an empty string at the end of the file. The client verifies the checksums that
    the file contains."""
    words = request.commands[0]
    action = words[2].upper()
    if action == b"OPEN" and len(words) == 3:
        reply = streams.open_newest(now)
    elif action == b"READ" and len(words) == 5:
        reply = streams.read(_offset(words[3]), _offset(words[4]), now)
    elif action == b"CLOSE" and len(words) == 4:
        reply = streams.close_one(_offset(words[3]))
    else:
        reply = wrong_use(COMMANDS[b"RAFT BACKUP"])
    request.answer([reply])


@_admin(
    "RAFT ADD id host raft_port client_port http_port [AUTO]",
    LEADER,
    on=Membership,
    arity=(7, 8),
    help="Adds a node to the cluster as a learner; AUTO promotes it once it has caught up",
)
def add(membership: Membership, request: Request, now: float) -> None:
    """Add a node as a learner, which copies the log but does not vote."""
    words = request.commands[0]
    has_option = len(words) == 8
    if has_option and words[7].upper() != b"AUTO":
        raise RefusedError(wrong_use(COMMANDS[b"RAFT ADD"]))
    membership.add(_server(words), request, now, promote=has_option)


@_admin("RAFT PROMOTE id", LEADER, on=Membership, arity=3, help="Promotes a learner to a voter")
def promote(membership: Membership, request: Request, now: float) -> None:
    membership.promote(_number(request.commands[0][2], "id"), request, now)


@_admin("RAFT REMOVE id", LEADER, on=Membership, arity=3, help="Removes a node from the cluster")
def remove(membership: Membership, request: Request, now: float) -> None:
    membership.remove(_number(request.commands[0][2], "id"), request, now)


@_admin("RAFT SNAPSHOT", NODE, on=Snapshots, arity=2, help="Takes a snapshot on this node now")
def snapshot(snapshots: Snapshots, request: Request, _now: float) -> None:
    snapshots.take(request)


def _server(words: Arguments) -> Server:
    """Return the node that the arguments of RAFT ADD describe.

    The node is validated like an entry of `cluster.nodes` in config.yaml. Raise RefusedError if it is
    invalid."""
    fields = {
        "id": _number(words[2], "id"),
        "raft_port": _number(words[4], "raft_port"),
        "client_port": _number(words[5], "client_port"),
        "http_port": _number(words[6], "http_port"),
        "host": words[3].decode("utf-8", "replace"),
    }
    try:
        member = msgspec.convert(fields, Member)
    except msgspec.ValidationError as error:
        raise RefusedError(f"ERR {error}") from error
    return Server(member.id, member.host, member.raft_port, member.client_port, member.http_port)


def _number(word: bytes, name: str) -> int:
    """Return a node id or a port. Raise RefusedError, which mentions `name`, if the argument is no number."""
    if not word.isdigit() or len(word) > 10:
        raise RefusedError(f"ERR {name} is not a number")
    return int(word)


def _offset(word: bytes) -> int:
    """Return a log index or a file offset. Raise RefusedError if the argument is not a valid number."""
    if not word.isdigit() or len(word) > 18:
        raise RefusedError("ERR value is not an integer or out of range")
    return int(word)
