"""The process that runs the probes.

checks/process.py starts it. It exits with its parent, and when its standard input ends.
"""

from __future__ import annotations

import asyncio
import gc
import os
import resource
import signal
import socket
import sys
from contextlib import suppress

import msgspec

from super_node.checks.dial import MOST_ADDRESSES
from super_node.checks.names import CONTROL_LOOKUPS, LOOKUPS
from super_node.checks.probe import Prober
from super_node.checks.rounds import LENGTH, MOST_TRIALS, Order, Setup, Trial, framed
from super_node.checks.schedule import Schedule
from super_node.ledger.measurement.check_parser import MAX_ENDPOINTS
from super_node.raft.system.heap import release_free_pages
from super_node.raft.system.sockets import end_with_parent, give_way

NICE = 3  # half the weight of the node. With much less, a busy machine leaves turns unmeasured
# The resolver has up to two sockets in a lookup. The constant part includes checks.reference.
_OWN_FILES = 64 + 4 * LOOKUPS + 2 * CONTROL_LOOKUPS + MOST_TRIALS * MAX_ENDPOINTS * MOST_ADDRESSES
_decode = msgspec.msgpack.Decoder(Order | Trial).decode


def slots_for(at_once: int) -> int:
    """Raise the limit of open files as far as possible. Return how many concurrent probes that allows."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError, ValueError):  # a sandbox may forbid it
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return max(min(at_once, (files - _OWN_FILES) // MOST_ADDRESSES), 1)


async def serve(node: socket.socket) -> None:
    """Run the node's rounds and trials until the node closes the socket."""
    reader, writer = await asyncio.open_connection(sock=node)

    async def receive() -> bytes:
        (length,) = LENGTH.unpack(await reader.readexactly(LENGTH.size))
        return await reader.readexactly(length)

    setup = msgspec.msgpack.decode(await receive(), type=Setup)
    slots = slots_for(setup.settings.at_once)
    schedule = Schedule(Prober(setup), slots, lambda report: writer.write(framed(report)))
    gc.freeze()
    give_way(NICE)  # only now, or it would start too slowly on a busy machine
    # Not SCHED_IDLE: a busy machine would starve the process, and leaving that policy needs privileges.
    with suppress(OSError):  # a sandbox may forbid it
        os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))  # it pushes no node off its core
    with suppress(asyncio.IncompleteReadError, ConnectionError):
        while True:
            order = _decode(await receive())
            if isinstance(order, Trial):
                schedule.probe_now(order).add_done_callback(lambda task: writer.write(framed(task.result())))
                continue
            release_free_pages()  # a burst of TLS connections leaves many
            schedule.begin(order)
    os._exit(0)  # without waiting for the resolver's threads


if __name__ == "__main__":
    end_with_parent(int(sys.argv[1]), signal.SIGKILL)
    asyncio.run(serve(socket.socket(fileno=0)))
