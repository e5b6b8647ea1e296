"""The types of fields that are also stored in MongoDB. Their annotations say how."""

from typing import Annotated

Time = Annotated[int, "ms since the epoch; a date in MongoDB"]
Spans = tuple[tuple[Time, Time], ...]  # from and until of each, in order
Long = Annotated[int, "a sum, a log index or a term; always 64 bits in MongoDB"]

MAX_LONG = 2**63 - 1
