"""What probes trust, and for how long: the system's CAs, those of checks.ca, and pinned certificates.

The libcurl in pycurl's wheel does not know where this system keeps its CAs. libcurl also parses CAs only once
if they are all in one file, and for every connection otherwise.
"""

from __future__ import annotations

import base64
import ctypes
import hashlib
import os
import re
import ssl
from contextlib import suppress
from functools import cached_property, lru_cache
from operator import attrgetter
from pathlib import Path

from super_node.checks.certificates import ChainLink, Name, Validity, chain_link, der_of, public_key

MOST_CHAIN = 10  # certificates of a service that CERT considers
MOST_PINS = 200_000  # more than a cluster can have at once
# Where Debian, Red Hat, SUSE and Alpine keep their CAs, for a Python that was built on another system.
_BUNDLES = (
    *("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"),
    *("/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"),
)
_CERTIFICATE = re.compile(rb"-----BEGIN (?:TRUSTED )?CERTIFICATE-----[^-]+-----END [A-Z ]+-----")
_EXPIRES = attrgetter("validity")

Served = dict[bytes, bytes]  # a certificate, as libcurl describes it


class Trust:
    """own: the PEM certificates of checks.ca. bundle: the path of a file in memory with all CAs.
    pinned_keys: for each PIN that a certificate has matched, its public key's digest as libcurl takes it."""

    def __init__(self, own: str) -> None:
        # Through ctypes, because a Python that was built for an old C library lacks os.memfd_create.
        descriptor = ctypes.CDLL(None, use_errno=True).memfd_create(b"ca-bundle", 0)
        if descriptor < 0:
            raise OSError(ctypes.get_errno(), "memfd_create has failed")
        self.bundle = f"/proc/self/fd/{descriptor}"
        self.pinned_keys: dict[str, str] = {}
        self._cas = [*dict.fromkeys(_system_cas()), *_CERTIFICATE.findall(own.encode())]
        if not self._store(self._cas):  # OpenSSL rejects the whole file for one damaged certificate
            self._cas = [each for each in self._cas if self._store([each])]
            self._store(self._cas)

    def _store(self, certificates: list[bytes]) -> bool:
        """Write the bundle, and return whether OpenSSL can read it."""
        Path(self.bundle).write_bytes(b"\n".join([*certificates, b""]))
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(self.bundle)
        except ssl.SSLError:
            return False
        return True

    def matches(self, pin: str, served: Served) -> bool:
        """Whether a PIN is the SHA-256 digest of a certificate or of its public key."""
        der = der_of(served[b"Cert"])
        key = hashlib.sha256(public_key(der))
        if pin not in (hashlib.sha256(der).hexdigest(), key.hexdigest()):
            return False
        self.pinned_keys[pin] = "sha256//" + base64.b64encode(key.digest()).decode()
        if len(self.pinned_keys) > MOST_PINS:
            del self.pinned_keys[next(iter(self.pinned_keys))]
        return True

    def first_to_expire(self, chain: list[Served]) -> Validity:
        """Return the dates of the first certificate to expire between the service's own and a trusted CA.

        chain[0] is the service's own. A certificate that is sent but not needed, such as a cross-signed root,
        does not count."""
        first, *later = map(_validity, chain[:MOST_CHAIN])
        if min(later, default=first).expires >= first.expires:
            return first
        current, *others = (_link(served[b"Cert"]) for served in chain[:MOST_CHAIN])
        while current is not None and current.issuer not in self._anchors:
            issuers = [other for other in others if other and other.subject == current.issuer]
            if current := max(issuers, key=_EXPIRES, default=None):
                others.remove(current)
                first = min(first, current.validity)
        return min(first, self._anchors[current.issuer]) if current else first

    @cached_property
    def _anchors(self) -> dict[Name, Validity]:
        """The dates of the trusted CA with each name that expires last."""
        cas = sorted(filter(None, map(_link, self._cas)), key=_EXPIRES)
        return {ca.subject: ca.validity for ca in cas}


def fingerprint(served: Served) -> str:
    """Return a certificate's SHA-256 fingerprint as OpenSSL prints it."""
    return hashlib.sha256(der_of(served[b"Cert"])).digest().hex(":").upper()


def _validity(served: Served) -> Validity:
    return Validity(expires=_seconds(served[b"Expire date"]), begins=_seconds(served[b"Start date"]))


@lru_cache(maxsize=1000)
def _seconds(date: bytes) -> float:
    """Return the Unix time of a certificate's date. An unverified certificate can have an invalid date."""
    try:
        return ssl.cert_time_to_seconds(date.decode())
    except ValueError:
        return 0


def _link(pem: bytes) -> ChainLink | None:
    try:
        return chain_link(der_of(pem))
    except ValueError:
        return None


def _system_cas() -> list[bytes]:
    paths = ssl.get_default_verify_paths()  # follows SSL_CERT_FILE and SSL_CERT_DIR
    files = [Path(paths.cafile)] if paths.cafile else []
    for directory in os.environ.get(paths.openssl_capath_env, paths.openssl_capath).split(os.pathsep):
        files += Path(directory).glob("????????.[0-9]")  # the names under which OpenSSL looks for a CA
    return _certificates(files) or _certificates([*map(Path, _BUNDLES)])


def _certificates(files: list[Path]) -> list[bytes]:
    found = []
    for file in files:
        with suppress(OSError):
            found += _CERTIFICATE.findall(file.read_bytes())
    return found
