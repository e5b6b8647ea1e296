"""The disk-watch thread, which acts for the worker while a call to the disk blocks the Raft loop."""

from __future__ import annotations

import time

from ..storage.disk import Disk
from ..storage.errors import HungDiskError
from ..threads import WORKER, NodeThreads
from .disk_trouble import DiskWatch, limit_ms
from .loop import Loop


def watch_disk(loop: Loop, disk: Disk, threads: NodeThreads, *, is_patient: bool) -> None:
    """Watch the disk's calls until the worker has ended. Raise HungDiskError if a call hangs.

    With `is_patient`, a call may take longer, and a blocked leader gives up its leadership meanwhile.
    raft/worker/disk_trouble.py has the limits."""
    call_limit_ms = limit_ms(loop.settings.raft.election_timeout_ms[1])
    watch = DiskWatch(disk.calls_in_progress, call_limit_ms, is_patient=is_patient)
    while not threads.has_ended(WORKER, watch.sleep_ms / 1000):  # also during stop()
        hang_error = watch.check(time.monotonic() * 1000, loop.worker_id, loop.now)
        if hang_error is not None:
            loop.disk_hangs = True
            if disk.abandon(loop.worker_id):  # the worker itself hangs, so this thread takes over
                loop.fail_all_requests()
            else:
                loop.end()  # the worker does not hang, so it fails the requests as it ends
            raise HungDiskError(hang_error)

        if is_patient and loop.should_give_up(loop.clock.monotonic_ms() - loop.now):
            with disk.hold(loop.worker_id) as is_held:  # so that no other code of the user runs
                # The worker may have begun another iteration before it was held.
                if is_held and loop.should_give_up(loop.clock.monotonic_ms() - loop.now):
                    loop.give_up_leadership()
