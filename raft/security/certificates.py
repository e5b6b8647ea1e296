"""A node's certificate and the CAs that it trusts: loads them, checks them, and notices their renewal.

A URI in a certificate names its holder. `super-node://CLUSTER/node/N` identifies node N.
`super-node://CLUSTER/client/NAME` identifies the user NAME, and is refused on the raft port.
"""

from __future__ import annotations

import logging
import re
import ssl
from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote, unquote

from ..settings import Settings, TlsSettings
from .certificate_fields import CertificateFields, parse_certificate
from .pem import UnfitFileError, first_in_der, for_openssl
from .tls import reason

_NAME = re.compile(r"super-node://([^/]*)/(node|client)/([^/]*)")
_NOT_NOW = (9, 10)  # OpenSSL's codes for a certificate that is not valid yet, or any more
_ANY_FIX = "make a new certificate"

log = logging.getLogger(__name__)


def node_name(cluster: str, node_id: int) -> str:
    """The name in the certificate of a node."""
    return f"super-node://{quote(cluster, safe='')}/node/{node_id}"


def client_name(cluster: str, user: str) -> str:
    """The name in the certificate of a client."""
    return f"super-node://{quote(cluster, safe='')}/client/{quote(user, safe='')}"


class Holder(NamedTuple):
    """Whom a certificate is for. kind: "node" or "client"; name: the node's id, or the user."""

    cluster: str
    kind: str
    name: str

    def __str__(self) -> str:
        return f"{self.kind} {self.name} of cluster {self.cluster!r}"

    def fix(self, program: str) -> str:
        """Return how to get a new certificate. `program` is what a person types, as in Settings.program."""
        return (
            f"on the machine that has ca.key, move {self.kind}-{self.name}.* away, run `{program} certs "
            f"{self.kind} {self.name}`, and copy the new files over the old ones"
        )


def holders(uris: Iterable[str]) -> list[Holder]:
    """Return whom a certificate's URIs name, which is nobody if it was not made for super node."""
    return [Holder(*map(unquote, name.groups())) for uri in uris if (name := _NAME.fullmatch(uri))]


class OutOfDateError(OSError):
    """A node's certificate has expired, or is not valid yet."""


def out_of_date(certificate: CertificateFields) -> str | None:
    """When the certificate is valid, in words, unless that is now."""
    if certificate.not_before <= datetime.now(UTC) <= certificate.not_after:
        return None
    return f"is valid from {certificate.not_before} until {certificate.not_after}, not now"


class Files(NamedTuple):
    """The paths of a node's PEM files. `ca` may contain two CAs, so that the CA can be rotated."""

    cert: Path
    key: Path
    ca: Path

    def stamp(self) -> tuple[tuple[int, int, int], ...]:
        """Differs once a file was written, replaced or removed."""
        return tuple(map(stamp, self))


def stamp(path: Path) -> tuple[int, int, int]:
    """Differs once the file was written, replaced or removed."""
    try:
        found = path.stat()
    except OSError:
        return 0, 0, 0
    return found.st_mtime_ns, found.st_ino, found.st_size


class Contexts(NamedTuple):
    """What the files gave, for each use: peers as they dial and are dialed; clients and browsers, which may
    show a certificate or none; browsers that are not asked for one."""

    dial: ssl.SSLContext
    peers: ssl.SSLContext
    clients: ssl.SSLContext
    anybody: ssl.SSLContext
    expires: datetime


class Certificates:
    """A node's TLS on all ports. `current` is replaced when the files have changed; a context in use never
    changes. Any thread reads `current`; one thread calls refresh(). migrating: a client without TLS is
    served as well. load() describes `holder` and `fix`."""

    def __init__(
        self, files: Files, *, migrating: bool = False, holder: Holder | None = None, fix: str = _ANY_FIX
    ) -> None:
        """Raises OSError: a file cannot be used, and why."""
        self.files = files
        self._holder = holder
        self._fix = fix
        self._seen = files.stamp()
        self.migrating = migrating
        self.current = load(files, holder, fix)

    @property
    def expires_s(self) -> float:
        """When the certificate ends, in seconds since the epoch."""
        return self.current.expires.timestamp()

    def refresh(self) -> None:
        """Reload the files if they have changed. If they are invalid, keep the previous certificate."""
        stamp = self.files.stamp()
        if stamp == self._seen:
            return
        self._seen = stamp
        try:
            self.current = load(self.files, self._holder, self._fix)
        except OSError as error:
            log.error("the changed certificate is rejected, and the previous one remains in use: %s", error)
        else:
            log.info("the changed certificate is in use, and is valid until %s", self.current.expires)


def files_of(settings: TlsSettings, node_id: int) -> Files:
    """Return the files that `security.tls` names for this node."""
    names = (settings.cert or "", settings.key or "", settings.ca or "")
    return Files(*(Path(name.replace("{id}", str(node_id))) for name in names))


def certificates_of(settings: Settings, node_id: int) -> Certificates | None:
    """Load the files that `security.tls` names for this node; None if it has no TLS. Raises as load()."""
    tls = settings.security.tls
    if tls.cert is None:
        return None

    files = files_of(tls, node_id)
    holder = Holder(settings.cluster.name, "node", str(node_id))
    try:
        return Certificates(files, migrating=tls.migrating, holder=holder, fix=holder.fix(settings.program))
    except OSError as error:
        raise type(error)(f"security.tls: {error}") from error


def load(files: Files, holder: Holder | None = None, fix: str = _ANY_FIX) -> Contexts:
    """Read and check the files. The certificate must be for `holder`, and `fix` is the advice in errors.

    Raises OSError if a file is missing or the clock may be wrong, and otherwise UnfitFileError."""
    certificate = parse_certificate(first_in_der(files.cert))
    if problem := out_of_date(certificate):
        raise OutOfDateError(f"{files.cert} {problem}: {fix}")
    cert, key, ca = map(for_openssl, files, ("certificate", "key", "certificate"), strict=True)

    def context(server: bool, oldest: ssl.TLSVersion, verify: ssl.VerifyMode) -> ssl.SSLContext:
        made = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
        made.minimum_version = oldest
        made.check_hostname = False  # a node is known by its name, not by its address
        made.verify_mode = verify
        made.options |= ssl.OP_NO_RENEGOTIATION
        try:
            made.load_cert_chain(cert, key, password="")  # or OpenSSL asks at the terminal
        except ssl.SSLError as error:
            raise UnfitFileError(f"{files.key} is not the key of {files.cert}: {reason(error)}") from None
        try:
            made.load_verify_locations(ca)
        except ssl.SSLError as error:
            raise UnfitFileError(f"{files.ca} is damaged; copy it again: {reason(error)}") from None
        if server:
            made.num_tickets = 0  # nobody here resumes a session
        return made

    newest, usual = ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2
    contexts = Contexts(
        dial=context(False, newest, ssl.CERT_REQUIRED),
        peers=context(True, newest, ssl.CERT_REQUIRED),
        clients=context(True, usual, ssl.CERT_OPTIONAL),
        anybody=context(True, usual, ssl.CERT_NONE),
        expires=certificate.not_after,
    )
    # A node without peers may show its clients a certificate from elsewhere, which names nobody.
    if holder is not None and (named := holders(certificate.uris)):
        if holder not in named:
            setting = "security.tls.cert" if named[0].cluster == holder.cluster else "cluster.name"
            raise UnfitFileError(
                f"{files.cert} is for {named[0]}, but this is {holder}. If {setting} is right: {fix}"
            )
        _check_signature(contexts, files, fix)
    return contexts


def _check_signature(contexts: Contexts, files: Files, fix: str) -> None:
    """The node dials itself, in memory: so OpenSSL judges its certificate as it will for the peers."""
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    dialer = contexts.dial.wrap_bio(back, there)
    dialed = contexts.peers.wrap_bio(there, back, server_side=True)
    try:
        for side in (dialer, dialed, dialer):
            with suppress(ssl.SSLWantReadError):
                side.do_handshake()
    except ssl.SSLCertVerificationError as error:
        if error.verify_code in _NOT_NOW:
            raise OSError(f"{files.ca}: {error.verify_message}: set the clock, or change the CA") from None
        raise UnfitFileError(
            f"{files.cert} is not signed by a CA in {files.ca} ({error.verify_message}): one of the files "
            f"belongs to another cluster. If {files.ca} is right: {fix}"
        ) from None
