"""The CAs that https probes trust: the system's, and those of checks.ca.

The libcurl in pycurl's wheel does not know where this system keeps its CAs. libcurl also parses CAs only once
if they are all in one file, and for every connection otherwise.
"""

from __future__ import annotations

import ctypes
import os
import re
import ssl
from contextlib import suppress
from pathlib import Path

# Where Debian, Red Hat, SUSE and Alpine keep their CAs, for a Python that was built on another system.
_BUNDLES = (
    *("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"),
    *("/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"),
)
_CERTIFICATE = re.compile(rb"-----BEGIN (?:TRUSTED )?CERTIFICATE-----[^-]+-----END [A-Z ]+-----")


def bundle(own: str) -> str:
    """Return the path of a file in memory with the system's CAs and the PEM certificates in `own`."""
    paths = ssl.get_default_verify_paths()  # follows SSL_CERT_FILE and SSL_CERT_DIR
    files = [Path(paths.cafile)] if paths.cafile else []
    for directory in os.environ.get(paths.openssl_capath_env, paths.openssl_capath).split(os.pathsep):
        files += Path(directory).glob("????????.[0-9]")  # the names under which OpenSSL looks for a CA
    found = _certificates(files) or _certificates([*map(Path, _BUNDLES)])
    # Through ctypes, because a Python that was built for an old C library lacks os.memfd_create.
    descriptor = ctypes.CDLL(None, use_errno=True).memfd_create(b"ca-bundle", 0)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), "memfd_create has failed")
    with os.fdopen(descriptor, "wb", closefd=False) as file:
        file.write(b"\n".join([*dict.fromkeys(found), own.encode()]))
    return f"/proc/self/fd/{descriptor}"


def _certificates(files: list[Path]) -> list[bytes]:
    found = []
    for file in files:
        with suppress(OSError):
            found += _CERTIFICATE.findall(file.read_bytes())
    return found
