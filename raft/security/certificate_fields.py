"""Reads the validity and the names of a certificate (RFC 5280, 4.1). It verifies nothing.

A node reads these fields of its own certificates. `ssl` shows them only for a peer, and `cryptography` would
keep another copy of OpenSSL in the node's memory.
"""

from __future__ import annotations

from contextlib import suppress
from datetime import datetime
from ipaddress import ip_address
from typing import NamedTuple

from .der import Element, elements, signed_fields, time_of

# DER tags
_EXTENSIONS = 0xA3
_DNS_NAME = 0x82
_URI = 0x86
_IP_ADDRESS = 0x87

_SUBJECT_ALT_NAME = b"\x55\x1d\x11"  # the OID 2.5.29.17


class CertificateFields(NamedTuple):
    """When a certificate is valid, and its subject alternative names."""

    not_before: datetime
    not_after: datetime
    names: list[Element]

    @property
    def uris(self) -> list[str]:
        """The names that are URIs."""
        return [uri.decode(errors="replace") for uri in self._names_with(_URI)]

    def has_host(self, host: str) -> bool:
        """Return whether exactly this host name or IP address is among the names."""
        try:
            return ip_address(host).packed in self._names_with(_IP_ADDRESS)
        except ValueError:
            return host.encode() in self._names_with(_DNS_NAME)

    def _names_with(self, tag: int) -> list[bytes]:
        return [name.content for name in self.names if name.tag == tag]


def parse_certificate(der: bytes) -> CertificateFields:
    """Return the fields of a certificate in DER. Raises ValueError."""
    (certificate,) = elements(der)
    _serial, _algorithm, _issuer, validity, _subject, _key, *optional = signed_fields(certificate)
    not_before, not_after = map(time_of, elements(validity.content))
    names = []
    for field in optional:
        if field.tag == _EXTENSIONS:
            names = _alternative_names(field.content)
    return CertificateFields(not_before, not_after, names)


def _alternative_names(der: bytes) -> list[Element]:
    (extensions,) = elements(der)
    for extension in elements(extensions.content):
        identifier, *_critical, value = elements(extension.content)
        if identifier.content == _SUBJECT_ALT_NAME:
            with suppress(ValueError):  # a malformed extension names nobody
                (names,) = elements(value.content)
                return list(elements(names.content))
    return []
