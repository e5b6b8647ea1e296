"""The command `wait-for-clock`, which delays a node's start at boot until the clock is synchronized.

The unit cannot use After=time-sync.target instead. That target waits for ever if no time server answers, and
only a single node needs so much: the members of a cluster outvote a wrong clock (raft/worker/clock.py).
"""

from __future__ import annotations

import argparse
import subprocess
import time

from super_node.raft.cli.options import add_config
from super_node.settings import load_settings

MEMBER_LIMIT_S = 180  # since the boot, so that a later restart does not wait again
POLL_S = 1.0


def add_options(parser: argparse.ArgumentParser) -> None:
    """Describe the command and its option."""
    parser.description = (
        "Wait while systemd waits for the clock to be synchronized. A member of a cluster waits at most "
        f"until {MEMBER_LIMIT_S} seconds after the boot. systemd runs this command before it starts a node."
    )
    add_config(parser)


def run(options: argparse.Namespace) -> int:
    """Return 0 once the node may start. Raises ConfigError."""
    if not _awaits_time_server():
        return 0

    is_alone = len(load_settings(options.config, check_security=False).cluster.nodes) == 1
    print("waiting for a time server, because a wrong clock can close pay periods", flush=True)
    while _awaits_time_server():
        if not is_alone and time.monotonic() >= MEMBER_LIMIT_S:  # on Linux, it counts from the boot
            print("no time server answers: starting anyway, because the members compare their clocks")
            break
        time.sleep(POLL_S)
    return 0


def _awaits_time_server() -> bool:
    command = ["systemctl", "list-jobs", "--no-legend", "time-sync.target"]
    return "time-sync.target" in subprocess.run(command, capture_output=True, text=True, check=False).stdout
