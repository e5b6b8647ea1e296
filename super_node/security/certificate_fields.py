"""Reads the validity and the names of a certificate (RFC 5280, 4.1). It verifies nothing.

A node reads these fields of its own certificates. `ssl` shows them only for a peer, and `cryptography` would
keep another copy of OpenSSL in the node's memory.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from ipaddress import ip_address
from typing import NamedTuple

# DER tags
_UTC_TIME = 0x17
_VERSION = 0xA0
_EXTENSIONS = 0xA3
_DNS_NAME = 0x82
_URI = 0x86
_IP_ADDRESS = 0x87

_LONG_LENGTH = 0x80
_SUBJECT_ALT_NAME = b"\x55\x1d\x11"  # the OID 2.5.29.17


class _Element(NamedTuple):
    tag: int
    content: bytes


class CertificateFields(NamedTuple):
    """When a certificate is valid, and its subject alternative names."""

    not_before: datetime
    not_after: datetime
    names: list[_Element]

    @property
    def uris(self) -> list[str]:
        """The names that are URIs."""
        return [name.content.decode(errors="replace") for name in self.names if name.tag == _URI]

    def has_host(self, host: str) -> bool:
        """Return whether exactly this host name or IP address is among the names."""
        try:
            return _Element(_IP_ADDRESS, ip_address(host).packed) in self.names
        except ValueError:
            return _Element(_DNS_NAME, host.encode()) in self.names


def parse_certificate(der: bytes) -> CertificateFields:
    """Return the fields of a certificate in DER. Raises ValueError."""
    (certificate,) = _elements(der)
    signed, _algorithm, _signature = _elements(certificate.content)
    fields = [field for field in _elements(signed.content) if field.tag != _VERSION]
    _serial, _algorithm, _issuer, validity, _subject, _key, *optional = fields
    not_before, not_after = map(_time, _elements(validity.content))
    names = []
    for field in optional:
        if field.tag == _EXTENSIONS:
            names = _alternative_names(field.content)
    return CertificateFields(not_before, not_after, names)


def _alternative_names(der: bytes) -> list[_Element]:
    (extensions,) = _elements(der)
    for extension in _elements(extensions.content):
        identifier, *_critical, value = _elements(extension.content)
        if identifier.content == _SUBJECT_ALT_NAME:
            with suppress(ValueError):  # a malformed extension names nobody
                (names,) = _elements(value.content)
                return list(_elements(names.content))
    return []


def _time(element: _Element) -> datetime:
    text = element.content.decode()
    if element.tag == _UTC_TIME:  # its year has two digits
        century = "19" if text >= "50" else "20"
        text = century + text
    return datetime.strptime(text, "%Y%m%d%H%M%SZ").replace(tzinfo=UTC)


def _elements(der: bytes) -> Iterator[_Element]:
    """Yield consecutive elements. Raises ValueError."""
    while der:
        tag, length = der[:2]
        start = 2
        if length >= _LONG_LENGTH:
            start += length - _LONG_LENGTH
            length = int.from_bytes(der[2:start])
        end = start + length
        if end > len(der):
            raise ValueError("an element is truncated")
        yield _Element(tag, der[start:end])
        der = der[end:]
