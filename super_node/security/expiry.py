"""Finds a CA or client certificates that expire soon. The nodes report only on their own certificates."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from functools import lru_cache
from pathlib import Path

from super_node.raft.security.certificates import Holder, stamp
from super_node.raft.security.pem import read_fields
from super_node.runtime.program import PROGRAM


def expiring_files(ca: Path, now_s: float, days: int) -> Iterator[tuple[Path, datetime, str]]:
    """Yield the CA file and each client certificate beside it that expires soon, with the date and the fix.

    A certificate that expired more than `days` ago is no longer in use."""
    for file in (ca, *sorted(ca.parent.glob("client-*.pem"))):
        try:
            ends = _ends(file, stamp(file))
        except OSError:  # whoever uses the file reports that
            continue
        end = max(ends) if file == ca else min(ends)  # during a rotation, the file also has the old CA
        if abs(end.timestamp() - now_s) < days * 86_400:
            renew = Holder("", "client", file.stem.removeprefix("client-")).fix(PROGRAM)
            fix = "rotate the CA, as docs/operating/tls.md describes" if file == ca else renew
            yield file, end, fix


@lru_cache(maxsize=4096)
def _ends(file: Path, _stamp: object) -> list[datetime]:
    return [certificate.not_after for certificate in read_fields(file)]
