"""A pytest plugin that gives each test file of `make test` to one worker, as `--dist loadfile` does.

The files that mostly wait for sockets and timeouts form two groups, which two workers run early. Otherwise
all workers reach those files together, and the cores are idle.
"""

from __future__ import annotations

import pytest
from xdist.remote import Producer
from xdist.scheduler import LoadFileScheduling

WAITING_GROUPS = {
    "probes": {
        "tests/checks/test_datagrams.py",
        "tests/checks/test_own_trouble.py",
        "tests/checks/test_probe.py",
        "tests/checks/test_streams.py",
        "tests/checks/test_tls.py",
        "tests/checks/test_websocket.py",
    },
    "others": {
        "tests/cli/shell/test_shell.py",
        "tests/database/test_report.py",
        "tests/follower/test_pool.py",
        "tests/notify/test_delivery.py",
        "tests/notify/test_server_check.py",
        "tests/cluster/test_node.py",
        "tests/test_main_job.py",  # conftest.py puts it among the first files, and with it this whole group
    },
}


class _Scheduling(LoadFileScheduling):
    def _split_scope(self, nodeid: str) -> str:
        """Return the name of the unit of work that contains a test."""
        file = super()._split_scope(nodeid)
        for group, files in WAITING_GROUPS.items():
            if file in files:
                return group
        return file


def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> LoadFileScheduling:
    return _Scheduling(config, log)
