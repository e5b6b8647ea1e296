"""Host names: their ASCII form, and a blocking lookup. Unlike names.py, this module needs no asyncio."""

from __future__ import annotations

import re
import socket
from functools import lru_cache

from super_node.ledger.enrollment.terms import MAX_CHECKS

NO_SUCH_NAME = (socket.EAI_NONAME, socket.EAI_NODATA)  # the resolver has replied
_HOST = re.compile(r"(?:[a-z0-9_-]{1,63}\.)*[a-z0-9_-]{1,63}\.?|[0-9a-f:.]{2,45}")
_DOTTED_QUAD = re.compile(r"[0-9]{1,3}(?:\.[0-9]{1,3}){3}")


@lru_cache(MAX_CHECKS)
def ascii_host(host: str) -> str:
    """Convert a host as browsers do (UTS 46), which accept more names than IDNA 2008. Raises ValueError."""
    if not host.isascii():
        import idna  # here, because a node that only validates checks.reference rarely needs it

        labels = idna.uts46_remap(host, std3_rules=False).split(".")
        host = ".".join(
            label if label.isascii() else "xn--" + label.encode("punycode").decode() for label in labels
        )
    if not _HOST.fullmatch(host := host.lower()):
        raise ValueError("invalid host name")
    if _DOTTED_QUAD.fullmatch(host):  # lists pad addresses for sorting, but the resolver reads 010 as octal
        return ".".join(str(int(octet)) for octet in host.split("."))
    return host


def resolve(host: str) -> list[str]:
    """Ask the system's resolver. The name is passed as bytes, because Python would refuse some names."""
    return [str(entry[4][0]) for entry in socket.getaddrinfo(host.encode(), None, type=socket.SOCK_STREAM)]
