"""Services: the hooks with which an application opens and closes its own files, ports and threads.

RaftNode calls them as it starts and stops. The *worker* is the one thread that runs the Raft loop.
"""

from __future__ import annotations

from contextlib import ExitStack
from typing import Protocol

from ..security.certificates import Certificates
from ..system.compiling import mypyc_attr
from ..system.sockets import Poller, Stream
from ..system.threads import NodeThreads


class PeerPort(Protocol):
    """The node's port for its peers, and the poller on which the worker waits for all sockets."""

    address: tuple[str, int]  # the address that the port listens on
    poller: Poller

    def traffic(self) -> dict[int, tuple[int, int]]:
        """Return the bytes received and the bytes sent, by the peer's id. Any thread."""


@mypyc_attr(allow_interpreted_subclasses=True)
class Services:
    """The application's own files, ports and threads. The methods are listed in order, from start to stop."""

    def prepare(self) -> Certificates | None:
        """Prepare the start, before the data directory is opened.

        Return the certificates for TLS between the nodes, or None if TLS is not used."""
        return None

    def open(self, port: PeerPort, opened: ExitStack) -> None:
        """Set up the services once the machine is loaded. `opened` is closed after the worker has ended."""

    def listen(self) -> None:
        """Open the application's ports. The port for peers is open, but the worker does not run yet."""

    def start(self, threads: NodeThreads) -> None:
        """Start the application's threads. The worker and the node's other threads are running."""

    def wait_before_election(self) -> None:
        """Block the election thread until this node may campaign for the first time."""

    def measure(self) -> None:
        """Sample the node's metrics. The meter thread calls it once a second."""

    def serve_client(self, client_socket: Stream, address: object) -> None:
        """Take over a client's socket from RaftNode.handle_client."""
        client_socket.close()

    def prepare_stop(self) -> None:
        """Finish the work that needs a leader. The leadership is transferred next."""

    def stop(self, timeout_s: float, *, disk_hangs: bool) -> None:
        """Stop the threads and the ports. Unless the disk hangs, the worker still replies to requests."""
