"""The sites of the case "distance", and its section of the page."""

from __future__ import annotations

import socket
import time
from contextlib import ExitStack
from dataclasses import asdict

import pytest

from bench.distance import ETCD
from bench.loads import OURS
from bench.page import sections
from bench.run import Amounts
from bench.sites import GOOD_DAY, address, three_sites, why_unavailable, with_dark


def test_packets_are_delayed_counted_and_lost() -> None:
    if reason := why_unavailable():
        pytest.skip(reason)
    with three_sites(with_dark(GOOD_DAY, 2)) as sites, ExitStack() as stack:
        sockets = {}
        for site in (1, 2, 3):
            with sites.at(site):
                sockets[site] = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
            sockets[site].bind((address(site), 9))
            sockets[site].settimeout(30)
        began = time.monotonic()
        sockets[1].sendto(b"lost", (address(2), 9))
        sockets[1].sendto(b"late", (address(3), 9))
        assert sockets[3].recv(9) == b"late"
        assert time.monotonic() - began >= 0.08
        assert sites.sent_bytes() == 2 * (20 + 8 + 4)
        sites.connect(GOOD_DAY)
        sockets[1].sendto(b"next", (address(2), 9))
        assert sockets[2].recv(9) == b"next"


def test_the_section_shows_both_systems() -> None:
    both = {
        "far_reads": [0, 10], "others": [0, 50], "elections": 0, "killed_s": [2.0], "dark_s": [3.0],
        "worst_won": 1, "moved_s": None, "write_ms": [90, 180, 250], "read_ms": [90, 198, 250],
        "slow_lines": 0, "idle_mb_a_day": 800,
    }  # fmt: skip
    tools = {"tools_s": {"status": [1.0, None]}, "backup_s": 3.0, "snapshot_s": 5.0, "tcp_s": 4.0}
    found = {OURS: both | tools | {"moved_s": 50.0}, ETCD: both}
    section = sections({"amounts": asdict(Amounts()), "cases": {"distance": found}})
    assert "| 50.0 | not in 120 |" in section
    assert "| 1.00 / 1.10 / 1.00 |" in section
    assert "all failovers, median / longest, s | 2.5 / 3.0 | 2.5 / 3.0 |" in section
    assert "| `status` | 1.0 | failed |" in section
