"""The RAFT commands that transfer the leadership, change the members, and take or stream snapshots.

The worker, which is the thread that runs the Raft loop, executes these commands directly, instead of applying
them to the state machine. Each function parses the arguments, and calls the object that `on` names.
A LEADER command is forwarded to the leader, and a NODE command runs on the node that receives it.
"""

from __future__ import annotations

from functools import partial

import msgspec

from super_node.commands import COMMANDS, LEADER, NODE, Arguments, Reach, RefusedError, command, wrong_use
from super_node.raft.application.request import Request
from super_node.raft.core.configuration import Server
from super_node.raft.settings import Member
from super_node.raft.worker.access import NodeAccess
from super_node.server.snapshot_streams import SnapshotStreams

# Declares a command for administrators. Reach.NOTHING means that it needs no permission for any key.
_admin = partial(command, reach=Reach.NOTHING, admin=True, group="cluster")


@_admin(
    "RAFT TRANSFER [id]",
    LEADER,
    on=NodeAccess,
    arity=(2, 3),
    help="Transfers the leadership, optionally to the given member",
)
def transfer(raft: NodeAccess, request: Request, now: float) -> None:
    """Begin a transfer of the leadership. The default target is the most up-to-date voter."""
    arguments = request.commands[0]
    target = None
    if len(arguments) == 3:
        node_id = arguments[2]
        target = _parse_number(node_id, "id")

    raft.transfer_leadership(target, request, now)


@_admin(
    "RAFT BACKUP OPEN | READ index offset | CLOSE index",
    NODE,
    on=SnapshotStreams,
    arity=(3, 5),
    reach=Reach.EVERYTHING,  # a snapshot contains all data, so the user needs the permission for every key
    help="Streams this node's newest snapshot",
)
def backup(streams: SnapshotStreams, request: Request, now: float) -> None:
    """Open, read or close a snapshot for a client that makes a backup.

    OPEN replies with [index, term, size] of the newest snapshot. READ replies with at most PIECE_BYTES of the
    snapshot's file, or with an empty string at the end of the file. The client verifies the checksums that
    the file contains."""
    arguments = request.commands[0]
    action = arguments[2].upper()

    if action == b"OPEN" and len(arguments) == 3:
        reply = streams.open_newest(now)
    elif action == b"READ" and len(arguments) == 5:
        index, offset = arguments[3:]
        reply = streams.read(_parse_position(index), _parse_position(offset), now)
    elif action == b"CLOSE" and len(arguments) == 4:
        index = arguments[3]
        reply = streams.close_one(_parse_position(index))
    else:
        reply = wrong_use(COMMANDS[b"RAFT BACKUP"])
    request.reply([reply])


@_admin(
    "RAFT ADD id host raft_port client_port http_port [AUTO]",
    LEADER,
    on=NodeAccess,
    arity=(7, 8),
    help="Adds a node to the cluster as a learner; AUTO promotes it once it has caught up",
)
def add(raft: NodeAccess, request: Request, now: float) -> None:
    """Add a node as a learner, which copies the log but does not vote."""
    arguments = request.commands[0]
    has_option = len(arguments) == 8
    if has_option:
        option = arguments[7]
        if option.upper() != b"AUTO":
            raise RefusedError(wrong_use(COMMANDS[b"RAFT ADD"]))

    raft.add_member(_parse_server(arguments), request, now, promote=has_option)


@_admin("RAFT PROMOTE id", LEADER, on=NodeAccess, arity=3, help="Promotes a learner to a voter")
def promote(raft: NodeAccess, request: Request, now: float) -> None:
    arguments = request.commands[0]
    node_id = arguments[2]
    raft.promote_member(_parse_number(node_id, "id"), request, now)


@_admin("RAFT REMOVE id", LEADER, on=NodeAccess, arity=3, help="Removes a node from the cluster")
def remove(raft: NodeAccess, request: Request, now: float) -> None:
    arguments = request.commands[0]
    node_id = arguments[2]
    raft.remove_member(_parse_number(node_id, "id"), request, now)


@_admin("RAFT SNAPSHOT", NODE, on=NodeAccess, arity=2, help="Takes a snapshot on this node now")
def snapshot(raft: NodeAccess, request: Request, _now: float) -> None:
    raft.take_snapshot(request)


def _parse_server(arguments: Arguments) -> Server:
    """Return the node that the arguments of RAFT ADD describe.

    The node is validated like an entry of `cluster.nodes` in config.yaml. Raise RefusedError if it is
    invalid."""
    node_id, host, raft_port, client_port, http_port = arguments[2:7]
    fields = {
        "id": _parse_number(node_id, "id"),
        "raft_port": _parse_number(raft_port, "raft_port"),
        "client_port": _parse_number(client_port, "client_port"),
        "http_port": _parse_number(http_port, "http_port"),
        "host": host.decode("utf-8", "replace"),
    }

    try:
        member = msgspec.convert(fields, Member)
    except msgspec.ValidationError as error:
        raise RefusedError(f"ERR {error}") from error
    return Server(member.id, member.host, member.raft_port, member.client_port, member.http_port)


def _parse_number(argument: bytes, name: str) -> int:
    """Return a node id or a port. Raise RefusedError, which mentions `name`, if the argument is invalid."""
    if not argument.isdigit() or len(argument) > 10:
        raise RefusedError(f"ERR {name} is not a number")
    return int(argument)


def _parse_position(argument: bytes) -> int:
    """Return a log index or a file offset. Raise RefusedError if the argument is not a valid number."""
    if not argument.isdigit() or len(argument) > 18:
        raise RefusedError("ERR value is not an integer or out of range")
    return int(argument)
