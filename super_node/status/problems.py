"""A problem of the cluster, as `status`, the dashboard, the metrics and the alerts show it."""

from __future__ import annotations

import msgspec


class Problem(msgspec.Struct, frozen=True, kw_only=True):
    """Something that a person must fix.

    code: its kind, for programs. subject: what it is about, such as a node's id; with the code, it identifies
    the problem. since: when it began, in epoch milliseconds; 0 if that is not known yet."""

    code: str
    subject: str = ""
    since: int = 0
    text: str
    fix: str
