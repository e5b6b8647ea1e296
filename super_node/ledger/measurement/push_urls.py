"""The former values of web.url, at which jobs may still push. pushes.py decides which job uses which.

A cron line has the URL from the day when its token was created. So the generated Caddy site keeps serving
pushes at a former URL, and the leader tests each former URL that a job uses (web/former_url_watch.py).
"""

from __future__ import annotations

import re

import msgspec

from super_node.ledger.field_types import DAY_MS

KEPT_DAYS = 30  # for how long a former URL is kept without any push
KEPT_MS = KEPT_DAYS * DAY_MS
_AUTHORITY = re.compile(r"(?:\w+://)?([^/]*)")


class FormerUrl(msgspec.Struct, array_like=True, gc=False):
    """A former web.url, and the results of the leaders' tests of it."""

    replaced_at: int
    has_passed: bool = False  # ever, also while it was web.url
    is_failing: bool = False
    blocked_at: int = 0  # the latest moment at which the test failed
    received_at: int = 0  # the latest push at this URL
    idle_ms: int = 0  # since then, or since it was replaced: the intervals during which the cluster worked

    def lost_at(self, due_at: int) -> int:
        """Return the latest moment at which this URL may have lost a push that was due then, or 0.

        Some networks do not let a node reach its own public address. So a test that has never passed proves
        nothing once a later push has arrived."""
        return self.blocked_at if self.has_passed or self.received_at < due_at else 0


def url_in(setting: object) -> str:
    """Return the URL in a value of web.url, as a node uses it; "" if there is none."""
    return setting.removesuffix("/") if isinstance(setting, str) else ""


def host_of(url: str) -> str:
    """Return the host and any other than a default port, from a URL or a Host header.

    It does not use urlsplit, whose results and errors differ between versions of Python."""
    authority = _AUTHORITY.match(url)
    assert authority is not None
    return authority[1].lower().removesuffix(":80").removesuffix(":443")
