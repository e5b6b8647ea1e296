"""The types of fields that are also stored in MongoDB. Their annotations say how."""

from typing import Annotated

Time = Annotated[int, "ms since the epoch; a date in MongoDB"]
Spans = tuple[tuple[Time, Time], ...]  # from and until of each, in order
Long = Annotated[int, "a sum, a log index or a term; always 64 bits in MongoDB"]
Wide = Annotated[int | str, "a product that may exceed 64 bits; it is then stored as a decimal string"]


def wide(number: int) -> Wide:
    """Return a number that is not negative as msgpack and MongoDB can store it. int() reads it."""
    return number if number < 2**63 else str(number)
