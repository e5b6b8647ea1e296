"""Converts between a user's typed values and plain data (raft/values/plain.py).

The result is stored in logs and snapshots, so this format never changes. It describes itself: it depends on
neither a class's module nor the declared type. Plain data stands for itself. Any other value is a dict with
the key "$":

    record       {"$": "Take", "holder": "x"}              a dataclass, Struct or NamedTuple
    Enum         {"$": "Color", "v": "RED"}
    Flag         {"$": "Mode", "v": ["READ", "WRITE", 8]}  sorted names, then any bits that have no name
    tuple        {"$": ":tuple", "v": [1, 2]}
    set          {"$": ":set", "v": [1, 2]}                sorted by their msgpack; also ":frozenset"
    dict         {"$": ":dict", "v": {b"\\xa1$": 1}}        each key as msgpack; see below
    bytearray    {"$": ":bytearray", "v": b"ab"}
    Decimal      {"$": ":decimal", "v": "1.10"}
    UUID         {"$": ":uuid", "v": b"…"}                 16 bytes, big endian
    date         {"$": ":date", "v": "2026-01-31"}
    time         {"$": ":time", "v": ["12:30:00", fold, zone]}
    datetime     {"$": ":datetime", "v": ["2026-01-31T12:30:00", fold, zone]}
    timedelta    {"$": ":timedelta", "v": [days, seconds, microseconds]}

A zone is None, a ZoneInfo's key, or a list of a fixed offset in microseconds and the offset's name, if any.

A dict has the form ":dict" only if one of its keys is "$" or is not plain data. A list of pairs would make
the digest depend on the dict's order.

A class is known by its `__name__`, or by its tag if it is a Struct with a str tag. A record has all of its
fields, sorted by name, so that a later change of a default does not change stored data. In a command or a
question, a field that has the sender's default is *marked*: its key is "?note" instead of "note". A reader
that lacks a marked field may ignore it.

The *names* of a machine are what its commands and its state can express: classes ("Take"), fields
("Take.holder"), the simple types in a field ("Take.holder:str"), enum members ("Color.RED") and the values of
a Literal ("Take.mode='shared'").
"""

from .machine_types import Types
from .rebuild import UnreadableError

__all__ = ["Types", "UnreadableError"]
