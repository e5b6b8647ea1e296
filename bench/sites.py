"""Three sites on one machine, with delay, jitter, loss and limited bandwidth between them. Requires root.

Each site is an unnamed network namespace whose only way out is a TUN device. A child process carries the IP
packets between the devices, so TCP sees real round trips and real losses, and the kernel needs no netem.
Nothing is left behind: a namespace ends with its last process and descriptor.
"""

from __future__ import annotations

import ctypes
import fcntl
import heapq
import itertools
import multiprocessing
import os
import random
import select
import shutil
import struct
import subprocess
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from multiprocessing.connection import Connection
from pathlib import Path

SITES = (1, 2, 3)
_CLONE_NEWNET = 0x40000000
_TUNSETIFF, _IFF_TUN, _IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
_OWN_NAMESPACE = "/proc/thread-self/ns/net"
_QUEUE_S = 0.2  # a link with limited bandwidth drops what would wait longer
_IP = shutil.which("ip") or shutil.which("ip", path="/usr/sbin:/sbin")
_LIBC = ctypes.CDLL(None, use_errno=True)


@dataclass(frozen=True, slots=True)
class Link:
    """Jitter, loss and bandwidth apply to each direction. mbit_s: 0 is unlimited."""

    round_trip_ms: float
    jitter_ms: float = 0.0
    loss: float = 0.0
    mbit_s: float = 0.0


Links = Mapping[frozenset[int], Link]


def _links(one_two: Link, one_three: Link, two_three: Link) -> Links:
    return {frozenset((1, 2)): one_two, frozenset((1, 3)): one_three, frozenset((2, 3)): two_three}


GOOD_DAY = _links(Link(90), Link(160), Link(220))
BAD_DAY = _links(Link(90, 20, 0.015), Link(160, 20, 0.015, mbit_s=20), Link(350, 20, 0.015))
WORST = 3  # on both days; the other two sites are equally near to a majority


def with_worst(links: Links, site: int) -> Links:
    """Return the same links, with this site in the place of the worst one."""
    swap = {site: WORST, WORST: site}
    return {frozenset(swap.get(end, end) for end in ends): link for ends, link in links.items()}


def with_dark(links: Links, site: int) -> Links:
    """Return the same links, but every packet from or to this site is lost."""
    return {ends: replace(link, loss=1.0) if site in ends else link for ends, link in links.items()}


def address(site: int) -> str:
    """Return the site's IP address, from a range that RFC 5737 reserves for documentation."""
    return f"192.0.2.{site}"


def why_unavailable() -> str | None:
    """Return why this process cannot create sites, or None if it can."""
    if _IP is None:
        return "the sites require the program `ip`: install iproute2"
    try:
        with ExitStack() as stack:
            _new_site(1, stack)
    except OSError as error:
        return f"the sites require root, network namespaces and /dev/net/tun ({error.strerror})"
    return None


class Sites:
    """The running network. Any thread may use it."""

    def __init__(self, namespaces: Mapping[int, int], control: Connection) -> None:
        self._namespaces = namespaces
        self._control = control
        self._lock = threading.Lock()

    @contextmanager
    def at(self, site: int) -> Iterator[None]:
        """Move this thread to the site. Sockets and processes that it creates meanwhile stay there."""
        with _returning():
            _check(_LIBC.setns(self._namespaces[site], _CLONE_NEWNET))
            yield

    def connect(self, links: Links) -> None:
        """Change the links. Packets that are on their way still arrive."""
        self._ask(links)

    def sent_bytes(self) -> int:
        """Return how many bytes the sites have sent each other, including IP and TCP headers."""
        return self._ask(None)

    def _ask(self, links: Links | None) -> int:
        with self._lock:
            self._control.send(links)
            return int(self._control.recv())


@contextmanager
def three_sites(links: Links) -> Iterator[Sites]:
    """Create the sites. It forks, so call it before starting threads. Raises OSError."""
    with ExitStack() as stack:
        made = {site: _new_site(site, stack) for site in SITES}
        ours, theirs = (stack.enter_context(end) for end in multiprocessing.Pipe())
        carrier = _Carrier({site: device for site, (_, device) in made.items()}, links)
        process = multiprocessing.get_context("fork").Process(target=carrier.run, args=(theirs, os.getpid()))
        process.start()
        theirs.close()
        stack.callback(process.join)
        stack.callback(process.kill)
        yield Sites({site: namespace for site, (namespace, _) in made.items()}, ours)


@contextmanager
def network_with_pings() -> Iterator[None]:
    """Move this thread, and what it starts, to a network of only loopback, in which its group may ping."""
    with _returning():
        _check(_LIBC.unshare(_CLONE_NEWNET))
        subprocess.run([str(_IP), "link", "set", "lo", "up"], check=True)
        Path("/proc/sys/net/ipv4/ping_group_range").write_text(f"{os.getegid()} {os.getegid()}")
        yield


def _new_site(site: int, stack: ExitStack) -> tuple[int, int]:
    """Return the descriptors of a new namespace and of its device. The stack closes them."""
    with _returning():
        _check(_LIBC.unshare(_CLONE_NEWNET))
        namespace = os.open(_OWN_NAMESPACE, os.O_RDONLY)
        stack.callback(os.close, namespace)
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        stack.callback(os.close, device)
        fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH22x", b"wan", _IFF_TUN | _IFF_NO_PI))
        steps = f"link set lo up\naddress add {address(site)}/24 dev wan\nlink set wan txqueuelen 10000 up\n"
        subprocess.run([str(_IP), "-batch", "-"], input=steps, text=True, check=True)
    return namespace, device


@contextmanager
def _returning() -> Iterator[None]:
    """Return this thread to its present network namespace afterward."""
    home = os.open(_OWN_NAMESPACE, os.O_RDONLY)
    try:
        yield
    finally:
        try:
            if not os.path.samestat(os.fstat(home), os.stat(_OWN_NAMESPACE)):  # noqa: PTH116
                _check(_LIBC.setns(home, _CLONE_NEWNET))
        finally:
            os.close(home)


def _check(result: int) -> None:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


class _Carrier:
    """The child process. Packets keep their order in each direction, as they do on a single route."""

    def __init__(self, devices: Mapping[int, int], links: Links) -> None:
        self._devices = devices
        self._links = links
        self._bytes = 0
        self._numbers = itertools.count()
        self._in_flight: list[tuple[float, int, int, bytes]] = []  # a heap: arrival, number, device, packet
        self._free_at = dict.fromkeys(itertools.permutations(SITES, 2), 0.0)
        self._last_arrival = dict(self._free_at)

    def run(self, control: Connection, parent: int) -> None:
        senders = {device: site for site, device in self._devices.items()}
        with suppress(KeyboardInterrupt):
            while os.getppid() == parent:
                wait_s = self._in_flight[0][0] - time.monotonic() if self._in_flight else 1.0
                for ready in select.select([*senders, control.fileno()], [], [], max(wait_s, 0))[0]:
                    if ready in senders:
                        self._read(senders[ready])
                    else:
                        self._links = control.recv() or self._links
                        control.send(self._bytes)
                now = time.monotonic()
                while self._in_flight and self._in_flight[0][0] <= now:
                    os.write(*heapq.heappop(self._in_flight)[2:])

    def _read(self, sender: int) -> None:
        with suppress(BlockingIOError):
            for _ in range(64):
                packet = os.read(self._devices[sender], 2048)
                receiver = packet[19]  # the last byte of an IPv4 destination
                if packet[0] >> 4 == 4 and (sender, receiver) in self._free_at:
                    self._send((sender, receiver), packet)

    def _send(self, way: tuple[int, int], packet: bytes) -> None:
        link, now = self._links[frozenset(way)], time.monotonic()
        self._bytes += len(packet)
        if random.random() < link.loss or self._free_at[way] > now + _QUEUE_S:
            return
        if link.mbit_s:
            now = self._free_at[way] = max(now, self._free_at[way]) + 8 * len(packet) / (link.mbit_s * 1e6)
        delay_s = (link.round_trip_ms / 2 + random.uniform(0, link.jitter_ms)) / 1000
        arrival = self._last_arrival[way] = max(now + delay_s, self._last_arrival[way])
        heapq.heappush(self._in_flight, (arrival, next(self._numbers), self._devices[way[1]], packet))
