"""The SLOWLOG and LATENCY commands, with which Redis tools find out what was slow on this node.

Both cover the commands that become a request for the Raft loop. The time runs from reading a command to
sending its reply, so it includes waiting for the disks and for the other nodes. AUTH and HELLO never become
such a request, so their passwords stay out of the slow log.
"""

from __future__ import annotations

from functools import partial

from super_node.clients.connection import Connection
from super_node.commands import ANY, CONNECTION, OK, Arguments, Error, RefusedError, Reply, command, integer

# These commands are for admins, because the slow log contains other clients' data.
_server = partial(command, kind=CONNECTION, group="server", admin=True)


@_server(
    "SLOWLOG GET [count]",
    arity=(2, 3),
    help="Lists recent slow commands: 10 by default, or all with -1",
)
def _slowlog_get(connection: Connection, arguments: Arguments) -> Reply:
    """Return each entry as [id, Unix time, microseconds, arguments, client address, client name]."""
    invalid_count = Error("ERR count should be greater than or equal to -1")
    try:
        count = integer(arguments[2]) if len(arguments) == 3 else 10
    except RefusedError:
        return invalid_count
    if count < -1:
        return invalid_count

    newest = list(connection.server.meter.slow_commands)[::-1]
    return [
        [entry.number, entry.at_s, entry.took_us, [*entry.words], entry.address, entry.client_name]
        for entry in (newest if count == -1 else newest[:count])
    ]


@_server("SLOWLOG LEN", arity=2, help="Returns the length of the slow log")
def _slowlog_len(connection: Connection, _arguments: Arguments) -> Reply:
    return len(connection.server.meter.slow_commands)


@_server("SLOWLOG RESET", arity=2, help="Clears the slow log")
def _slowlog_reset(connection: Connection, _arguments: Arguments) -> Reply:
    connection.server.meter.slow_commands.clear()
    return OK


@_server("LATENCY LATEST", arity=2, help="Returns the latest and the highest latency of each event")
def _latency_latest(connection: Connection, _arguments: Arguments) -> Reply:
    """Return each event as [name, Unix time of the latest spike, its ms, ms of the longest spike]."""
    events = connection.server.meter.spikes.copy()
    return [[event, *spikes.latest[-1], spikes.longest_ms] for event, spikes in events.items()]


@_server(
    "LATENCY HISTORY event", arity=3, help="Lists the latency spikes of an event: command or aof-fsync-always"
)
def _latency_history(connection: Connection, arguments: Arguments) -> Reply:
    """Return each spike as [Unix time, ms]."""
    event = arguments[2].decode("utf-8", "replace").lower()
    spikes = connection.server.meter.spikes.get(event)
    return [] if spikes is None else [[at_s, took_ms] for at_s, took_ms in list(spikes.latest)]


@_server(
    "LATENCY RESET [event ...]",
    arity=(2, ANY),
    help="Clears the latency history of the named events, or of all",
)
def _latency_reset(connection: Connection, arguments: Arguments) -> Reply:
    """Return how many of the events had a history."""
    meter = connection.server.meter
    events = [argument.decode("utf-8", "replace").lower() for argument in arguments[2:]] or list(meter.spikes)

    cleared = 0
    for event in events:
        if meter.spikes.pop(event, None) is not None:
            cleared += 1
    return cleared
