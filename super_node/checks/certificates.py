"""Reads the fields of a certificate that CERT and PIN need (RFC 5280, 4.1). OpenSSL does the verification.

`cryptography` would reject the nonconforming certificates of many devices, for which PIN exists. It would
also load one more copy of OpenSSL into the probing process.
"""

from __future__ import annotations

import base64
from collections.abc import Iterator
from datetime import datetime
from itertools import islice
from typing import NamedTuple

MOST_ELEMENTS = 32  # that are read of one sequence or set, because a service controls its certificates
_VERSION_TAG = 0xA0
_UTC_TIME_TAG = 0x17
_LONG_FORM = 0x80  # of a length: the other bits give the number of its bytes

Name = tuple[bytes, ...]  # the types and values of its attributes, without their string types


class ChainLink(NamedTuple):
    """A certificate's place in a chain. expires: Unix time."""

    subject: Name
    issuer: Name
    expires: float


class _Element(NamedTuple):
    tag: int
    content: bytes
    encoded: bytes


def der_of(pem: bytes) -> bytes:
    """Return the content of one PEM block. Raises ValueError."""
    _, _, text, _, _ = pem.split(b"-----")
    return base64.b64decode(text)


def public_key(der: bytes) -> bytes:
    """Return a certificate's SubjectPublicKeyInfo, or nothing if the certificate is not in DER."""
    try:
        _issuer, _validity, _subject, key = _fields(der)
    except ValueError:
        return b""
    return key.encoded


def chain_link(der: bytes) -> ChainLink:
    """Return a certificate's names and expiry. Raises ValueError."""
    issuer, validity, subject, _key = _fields(der)
    _not_before, not_after = _children(validity)
    return ChainLink(_name(subject), _name(issuer), _seconds(not_after))


def _fields(der: bytes) -> list[_Element]:
    """Return the issuer, the validity, the subject and the public key, as far as they exist."""
    (certificate,) = islice(_elements(der), 1)  # OpenSSL's trust settings may follow
    signed, _algorithm, _signature = _children(certificate)
    fields = [field for field in _children(signed) if field.tag != _VERSION_TAG]
    return fields[2:6]


def _name(name: _Element) -> Name:
    parts = []
    for group in _children(name):
        for attribute in _children(group):
            kind, value = _children(attribute)
            parts += [kind.content, value.content]
    return tuple(parts)


def _seconds(time: _Element) -> float:
    text = time.content.decode("ascii")
    if time.tag == _UTC_TIME_TAG:
        century = "19" if text >= "50" else "20"
        text = century + text
    if not text.endswith("Z"):
        raise ValueError("the time is not in UTC")
    return datetime.fromisoformat(f"{text[:8]}T{text[8:]}").timestamp()


def _children(parent: _Element) -> Iterator[_Element]:
    return islice(_elements(parent.content), MOST_ELEMENTS)


def _elements(der: bytes) -> Iterator[_Element]:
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
        yield _Element(tag, der[content:end], der[start:end])
        start = end
