"""The node's notifier under the injected clock. It stands still between two deliveries.

It connects to the socket YEAR_POST of post.py. Each line there is an hour: the notifier then lives through a
few minutes of that hour, and replies once it has sent everything.
"""

from __future__ import annotations

import os
import socket
import sys
import time

import time_machine

STEP_S = 7.0  # below half of a lease
STEPS = 12  # longer than an alert waits


def run() -> int:
    time_of_day = time_machine.travel(3600 * int(os.environ["YEAR_HOUR"]), tick=False).start()
    post = socket.socket(socket.AF_UNIX)
    post.connect(os.environ["YEAR_POST"])
    hours = post.makefile()
    monotonic, skipped_s, steps = time.monotonic, 0.0, 0
    time.monotonic = lambda: monotonic() + skipped_s

    # These modules bind the clock when they are imported.
    from super_node.notify.embedded import main
    from super_node.notify.notifier import Notifier

    def wait_for_delivery() -> None:
        nonlocal skipped_s, steps
        if not (hour := hours.readline()):
            sys.exit()
        skipped_s += 3600 * int(hour) - time.time()
        time_of_day.move_to(3600 * int(hour))
        steps = 0

    def pause(notifier: Notifier) -> None:
        nonlocal skipped_s, steps
        if notifier._sending:
            wait_for_server(notifier)
        elif steps < STEPS or notifier._queues:
            skipped_s += STEP_S if steps < STEPS else 600  # a shared outage waits for up to a turn
            steps += 1
        else:
            post.sendall(b"\n")
            wait_for_delivery()

    wait_for_server, Notifier.pause = Notifier.pause, pause
    wait_for_delivery()
    return main()


if __name__ == "__main__":
    sys.exit(run())
