"""The reply to NODE SITES."""

from __future__ import annotations

import msgspec


class SiteNames(msgspec.Struct, frozen=True):
    """The site names by node id, including those of removed nodes."""

    sites: dict[int, str]
