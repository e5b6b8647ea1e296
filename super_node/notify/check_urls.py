"""Keeps the URLs of health checks out of messages, because a URL can hold an API key.

The ledger's descriptions are replicated state and have the URLs, so the URLs are removed when a message is
written.
"""

from __future__ import annotations

import re

from super_node.ledger.measurement.check_types import URL

# What descriptions.name_part returns for one of several checks, up to the condition or the finding.
_NAMED_CHECK = re.compile(r"(check \d+ \([A-Za-z]+)://.*?\)(?=: |, (?:TEXT|JSON|AGE) |\Z)", re.DOTALL)


def without_urls(description: str) -> str:
    """Return a description in which each check has only its position and its type, as in "check 2 (https)".

    The host goes too, because some providers put the key into the host name."""
    return _NAMED_CHECK.sub(r"\1)", description)


def without_path(url: str) -> str:
    """Return a check's URL with an ellipsis in place of its path and query."""
    parts = URL.fullmatch(url)
    if parts is None:
        return "…"
    if parts["path"] in (None, "/"):
        return url
    return f"{url[: parts.start('path')]}/…"
