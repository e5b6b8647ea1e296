"""Reads certificates and keys from files in PEM or DER.

OpenSSL silently skips a PEM block that does not begin its line, as after an indent or the byte order mark of
a joined file. So the blocks are extracted here, and OpenSSL gets them in its own layout.
"""

from __future__ import annotations

import ctypes
import errno
import functools
import os
import re
import ssl
from base64 import b64decode
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from ..settings.files import read_limited
from .certificate_fields import CertificateFields, parse_certificate

# The functions import cryptography themselves: it is large, and most nodes need it only to renew a
# certificate.
if TYPE_CHECKING:
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes

MAX_FILE_BYTES = 4 * 1024 * 1024  # several times a system's bundle of CAs
# A block begins a line, or follows another block. Behind a visible character such as #, it is commented out.
# An incomplete block matches too, with empty groups.
_BLOCK = re.compile(
    r"(?:^|(?<=-----))[^\n!#-~]*-----BEGIN(?: ([A-Z0-9 ]+)-----([^-]*)-----END \1-----)?", re.MULTILINE
)
_CERTIFICATE_LABELS = ("CERTIFICATE", "X509 CERTIFICATE")
_LOCKED = re.compile(r"BEGIN ENCRYPTED|Proc-Type: *4,ENCRYPTED")
_WIDE_DASHES = re.compile(rb"(-\0{1,3}){4}")  # PowerShell's >> appends UTF-16, also to a file in ASCII
_PKCS12 = re.compile(rb"\x30(\x82..|\x80)\x02\x01\x03", re.DOTALL)
_DER_SEQUENCE = b"\x30"
_MFD_CLOEXEC = 1


class UnfitFileError(OSError):
    """A file does not hold what it should: reading it again does not help. The text names it."""


def read_certificates(path: Path) -> list[x509.Certificate]:
    """All certificates in the file, at least one. Raises OSError."""
    from cryptography import x509

    pem = _as_pem(path, _read(path), "certificate")
    try:
        return x509.load_pem_x509_certificates(pem)
    except ValueError, x509.InvalidVersion:
        raise _no_certificate(path) from None


def read_fields(path: Path) -> list[CertificateFields]:
    """Return the fields of all certificates in the file, at least one. Raises OSError."""
    try:
        return [parse_certificate(der) for der in _decoded(path)]
    except ValueError:
        raise _no_certificate(path) from None


def read_der(path: Path) -> list[bytes]:
    """Return all certificates in the file in DER, if OpenSSL can parse them. Raises OSError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        certificates = _decoded(path)
        for der in certificates:
            parse_certificate(der)  # OpenSSL does not parse the dates
            context.load_verify_locations(cadata=der)
    except ValueError, ssl.SSLError:
        raise _no_certificate(path) from None
    return certificates


def first_in_der(path: Path) -> bytes:
    """Return the file's first certificate in DER. Raises OSError."""
    return read_der(path)[0]


def _decoded(path: Path) -> list[bytes]:
    """Return the content of the file's certificate blocks, at least one. Raises OSError and ValueError."""
    blocks = _BLOCK.findall(_as_pem(path, _read(path), "certificate").decode())
    bodies = [body.replace("\n", "") for label, body in blocks if label in _CERTIFICATE_LABELS]
    if not bodies:
        raise _no_certificate(path)
    return [b64decode(body, validate=True) for body in bodies]


def _no_certificate(path: Path) -> UnfitFileError:
    return UnfitFileError(f"{path} contains no valid certificate: copy the file again")


def read_key(path: Path) -> PrivateKeyTypes:
    """The private key in the file. Raises OSError."""
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives import serialization

    pem = _as_pem(path, _read(path), "key")
    try:
        return serialization.load_pem_private_key(pem, password=None)
    except ValueError, UnsupportedAlgorithm:
        raise UnfitFileError(f"{path} contains no valid key: copy the file again") from None


def for_openssl(path: Path, what: str) -> str:
    """The name under which OpenSSL, which takes keys from files alone, finds the file's content as it wants
    it. what: "certificate" or "key". Raises OSError."""
    data = _read(path)
    pem = _as_pem(path, data, what)
    return str(path) if pem == data else _in_memory(pem)


def kept_in_memory(path: Path, data: bytes) -> Path:
    """A file with the certificates in data, which stays whatever becomes of `path`. Raises OSError."""
    kept = Path(_in_memory(_as_pem(path, data, "certificate")))
    read_certificates(kept)
    return kept


def _read(path: Path) -> bytes:
    try:
        return read_limited(path, MAX_FILE_BYTES)
    except OSError as error:
        if error.errno == errno.EFBIG:
            raise UnfitFileError(f"{path} cannot be used: {error.strerror}") from None
        raise


@functools.cache
def _in_memory(pem: bytes) -> str:
    """A file that is on no disk. It stays open, since a client reads it whenever it connects."""
    descriptor = ctypes.CDLL(None, use_errno=True).memfd_create(b"pem", _MFD_CLOEXEC)  # conda's `os` lacks it
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    os.write(descriptor, pem)
    return f"/proc/self/fd/{descriptor}"


def _as_pem(path: Path, data: bytes, what: str) -> bytes:
    """The file's blocks as OpenSSL writes them. Raises UnfitFileError unless one of them is a `what`."""
    text = (_from_der(data) or data).decode("utf-8", "replace").replace("\r", "\n")
    blocks = [(label, "".join(body.split())) for label, body in _BLOCK.findall(text)]
    if _PKCS12.match(data):
        cause = f"it is PKCS #12, which `openssl pkcs12 -nodes -in {path}` converts to PEM"
    elif _WIDE_DASHES.search(data):
        cause = "it has text in UTF-16; save it as UTF-8"
    elif what == "key" and _LOCKED.search(text):
        cause = f"it has a password, which `openssl pkey -in {path}` removes"
    elif not blocks:
        cause = "no line begins with -----BEGIN" if text.strip() else "it is empty"
    elif not all(body and body.isascii() for _, body in blocks):
        cause = "it is truncated or damaged; copy it again"
    elif not any(label.endswith(what.upper()) for label, _ in blocks):
        cause = f"it is a {blocks[0][0]}"
    else:
        return "".join(_block(label, body) for label, body in blocks).encode()
    raise UnfitFileError(f"{path} contains no usable {what}: {cause}")


def _block(label: str, body: str) -> str:
    return "\n".join([f"-----BEGIN {label}-----", *re.findall(".{1,64}", body), f"-----END {label}-----\n"])


def _from_der(data: bytes) -> bytes | None:
    """The PEM of a certificate or key in DER, which Windows exports by default."""
    if not data.startswith(_DER_SEQUENCE):
        return None
    from cryptography import x509
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives import serialization

    with suppress(ValueError, x509.InvalidVersion):
        return x509.load_der_x509_certificate(data).public_bytes(serialization.Encoding.PEM)
    with suppress(ValueError, TypeError, UnsupportedAlgorithm):  # TypeError: it wants a password
        return serialization.load_der_private_key(data, password=None).private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
    return None
