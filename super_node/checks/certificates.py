"""Reads the fields of a certificate that CERT and PIN need (RFC 5280, 4.1). OpenSSL does the verification.

`cryptography` would reject the nonconforming certificates of many devices, for which PIN exists. It would
also load one more copy of OpenSSL into the probing process.
"""

from __future__ import annotations

import base64
from itertools import islice
from typing import NamedTuple

from super_node.raft.security.der import Element, children, elements, signed_fields, time_of

# The types and values of its attributes. String types, case and spacing do not count (RFC 5280, 7.1).
Name = tuple[bytes, ...]


class Validity(NamedTuple):
    """A certificate's dates in Unix time. Of several, the one that expires first is the smallest."""

    expires: float
    begins: float


class ChainLink(NamedTuple):
    """A certificate's place in a chain."""

    subject: Name
    issuer: Name
    validity: Validity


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
    """Return a certificate's names and dates. Raises ValueError."""
    issuer, validity, subject, _key = _fields(der)
    not_before, not_after = (time_of(date).timestamp() for date in children(validity))
    return ChainLink(_name(subject), _name(issuer), Validity(expires=not_after, begins=not_before))


def _fields(der: bytes) -> list[Element]:
    """Return the issuer, the validity, the subject and the public key, as far as they exist."""
    (certificate,) = islice(elements(der), 1)  # OpenSSL's trust settings may follow
    return signed_fields(certificate)[2:6]


def _name(name: Element) -> Name:
    parts = []
    for group in children(name):
        for attribute in children(group):
            kind, value = children(attribute)
            parts += [kind.content, b" ".join(value.content.lower().split())]
    return tuple(parts)
