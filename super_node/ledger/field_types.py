"""The types of fields that are also stored in MongoDB. Their annotations say how."""

from enum import StrEnum
from typing import Annotated, Self

Time = Annotated[int, "ms since the epoch; a date in MongoDB"]
Spans = tuple[tuple[Time, Time], ...]  # from and until of each, in order
Long = Annotated[int, "a sum, a log index or a term; always 64 bits in MongoDB"]

MAX_LONG = 2**63 - 1
LAST_MS = 253_370_764_800_000  # 9999-01-01: Python has no dates after that year
DAY_MS = 86_400_000


class OpenEnum(StrEnum):
    """An enum that a later release may extend. An unknown value decodes to a value that equals no member, so
    a program can still read the other rows of a newer node's reply."""

    @classmethod
    def _missing_(cls, value: object) -> Self | None:
        if not isinstance(value, str):
            return None
        unknown = str.__new__(cls, value)
        unknown._name_ = value
        unknown._value_ = value
        return unknown


def day_of(at_ms: int) -> int:
    """Return the first millisecond of the day (UTC) that contains at_ms."""
    return at_ms - at_ms % DAY_MS
