"""Reads DER (X.690), as far as the fields of a certificate require."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from itertools import islice
from typing import NamedTuple

MOST_CHILDREN = 32  # that are read of one sequence or set, because a service controls its certificates
_UTC_TIME_TAG = 0x17
_VERSION_TAG = 0xA0
_LONG_FORM = 0x80  # of a length: the other bits give the number of its bytes


class Element(NamedTuple):
    """One value. encoded: the content with its tag and length."""

    tag: int
    content: bytes
    encoded: bytes


def elements(der: bytes) -> Iterator[Element]:
    """Yield consecutive DER elements. Raises ValueError."""
    start = 0
    while start < len(der):
        tag, length = der[start : start + 2]
        content = start + 2
        if length >= _LONG_FORM:
            content += length - _LONG_FORM
            length = int.from_bytes(der[start + 2 : content])
        end = content + length
        if end > len(der):
            raise ValueError("an element is truncated")
        yield Element(tag, der[content:end], der[start:end])
        start = end


def children(parent: Element) -> Iterator[Element]:
    """Yield the elements of a sequence or set, up to MOST_CHILDREN. Raises ValueError."""
    return islice(elements(parent.content), MOST_CHILDREN)


def signed_fields(certificate: Element) -> list[Element]:
    """Return the fields of a certificate from its serial number on (RFC 5280, 4.1). Raises ValueError."""
    signed, _algorithm, _signature = children(certificate)
    return [field for field in children(signed) if field.tag != _VERSION_TAG]


def time_of(time: Element) -> datetime:
    """Return the value of a UTCTime or GeneralizedTime. Raises ValueError."""
    text = time.content.decode("ascii")
    if time.tag == _UTC_TIME_TAG:
        century = "19" if text >= "50" else "20"
        text = century + text
    if not text.endswith("Z"):
        raise ValueError("the time is not in UTC")
    return datetime.fromisoformat(f"{text[:8]}T{text[8:]}")
