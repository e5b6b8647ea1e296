"""The types of fields that are also stored in MongoDB. Their annotations say how."""

from typing import Annotated

Time = Annotated[int, "ms since the epoch; a date in MongoDB"]
Spans = tuple[tuple[Time, Time], ...]  # from and until of each, in order
Long = Annotated[int, "a sum, a log index or a term; always 64 bits in MongoDB"]

MAX_LONG = 2**63 - 1
LAST_MS = 253_370_764_800_000  # 9999-01-01: Python has no dates after that year
DAY_MS = 86_400_000


def day_of(at_ms: int) -> int:
    """Return the first millisecond of the day (UTC) that contains at_ms."""
    return at_ms - at_ms % DAY_MS
