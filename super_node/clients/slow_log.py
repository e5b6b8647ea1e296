"""SLOWLOG and LATENCY, as Redis' tools ask: what has taken long on this node.

Both tell of commands that the worker answers, from taking one to its answer: the log, the disks and the
network are in it. What a client's own thread answers never comes here: AUTH and HELLO, with their secrets.
"""

from __future__ import annotations

from functools import partial

from super_node.clients.connection import Connection
from super_node.commands import ANY, CONNECTION, OK, Arguments, Error, RefusedError, Reply, command, integer

_server = partial(command, kind=CONNECTION, group="server", admin=True)  # other clients' data is in it


@_server(
    "SLOWLOG GET [count]",
    arity=(2, 3),
    help="Lists recent slow commands: 10 by default, or all with -1",
)
def _slowlog_get(connection: Connection, words: Arguments) -> Reply:
    """Number, time, microseconds, words, client's address and name of each."""
    refusal = Error("ERR count should be greater than or equal to -1")
    try:
        count = integer(words[2]) if len(words) == 3 else 10
    except RefusedError:
        return refusal
    if count < -1:
        return refusal
    newest = list(connection.server.meter.slow_commands)[::-1]
    return [
        [each.number, each.at_s, each.took_us, [*each.words], each.address, each.client_name]
        for each in (newest if count == -1 else newest[:count])
    ]


@_server("SLOWLOG LEN", arity=2, help="Returns the length of the slow log")
def _slowlog_len(connection: Connection, _words: Arguments) -> Reply:
    return len(connection.server.meter.slow_commands)


@_server("SLOWLOG RESET", arity=2, help="Clears the slow log")
def _slowlog_reset(connection: Connection, _words: Arguments) -> Reply:
    connection.server.meter.slow_commands.clear()
    return OK


@_server("LATENCY LATEST", arity=2, help="Returns the latest and the highest latency of each event")
def _latency_latest(connection: Connection, _words: Arguments) -> Reply:
    """Event, time of the latest, its ms, ms of the longest ever."""
    events = connection.server.meter.spikes.copy()
    return [[event, *spikes.latest[-1], spikes.longest_ms] for event, spikes in events.items()]


@_server(
    "LATENCY HISTORY event", arity=3, help="Lists the latency spikes of an event: command or aof-fsync-always"
)
def _latency_history(connection: Connection, words: Arguments) -> Reply:
    """Time and ms of each."""
    event = words[2].decode("utf-8", "replace").lower()
    spikes = connection.server.meter.spikes.get(event)
    return [] if spikes is None else [[at_s, took_ms] for at_s, took_ms in list(spikes.latest)]


@_server(
    "LATENCY RESET [event ...]",
    arity=(2, ANY),
    help="Clears the latency history of the named events, or of all",
)
def _latency_reset(connection: Connection, words: Arguments) -> Reply:
    """Answers how many events had any."""
    meter = connection.server.meter
    events = [word.decode("utf-8", "replace").lower() for word in words[2:]] or list(meter.spikes)
    return sum(meter.spikes.pop(event, None) is not None for event in events)
