"""The disk-watch thread, which acts for the worker while a call to the disk blocks the Raft loop."""

from __future__ import annotations

import time

from ..storage.disk import Disk
from ..storage.errors import HungDiskError
from ..system.threads import WORKER, NodeThreads
from .disk_trouble import DiskWatch
from .loop import Loop


def watch_disk(loop: Loop, disk: Disk, threads: NodeThreads) -> None:
    """Watch the disk's calls until the worker has ended. Raise HungDiskError if a call hangs.

    raft/worker/disk_trouble.py has the limits."""
    watch = DiskWatch(disk.calls_in_progress)
    while not threads.has_ended(WORKER, watch.sleep_ms / 1000):  # also during stop()
        hang_error = watch.check(time.monotonic() * 1000, loop.worker_id, loop.now)
        if hang_error is not None:
            loop.disk_hangs = True
            if disk.abandon(loop.worker_id):  # the worker itself hangs, so this thread takes over
                loop.fail_all_requests()
            else:
                loop.end()  # the worker does not hang, so it fails the requests as it ends
            raise HungDiskError(hang_error)

        if loop.is_overdue():
            with disk.hold(loop.worker_id) as is_held:  # so that only one thread uses the worker's state
                # The worker may have begun another iteration before it was held.
                if is_held and loop.is_overdue():
                    loop.act_while_blocked()
