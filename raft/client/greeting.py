"""How a client identifies itself to a node: its certificate, and its side of the handshake."""

from __future__ import annotations

from ..peers.handshake import CERTIFY_CLIENT, CLIENT_PROTOCOL, Hello, Welcome, introduce
from ..security.certificates import Certificates, files_of
from ..settings import ConfigError, Settings
from ..settings.modes import LIBRARY
from ..settings.paths import beside_config, with_absolute_paths
from ..system.sockets import Stream


def client_certificates(settings: Settings) -> Certificates | None:
    """Load the files of `security.tls`, or return None without TLS. Raise ConfigError if they are unusable.

    If their names contain {id}, the settings are a node's. The first node whose key is on this machine then
    lends its certificate. A relative name is also looked up beside config.yaml."""
    tls = settings.security.tls
    if tls.cert is None:
        return None

    candidates = []
    for anchored in (with_absolute_paths(settings), beside_config(settings)):
        candidates += [files_of(anchored.security.tls, member.id) for member in settings.cluster.nodes]
    try:
        files = next((files for files in candidates if files.key.exists()), candidates[0])
        return Certificates(files, migrating=tls.migrating, fix="issue a new certificate")
    except OSError as error:
        raise ConfigError(
            "security.tls", f"a client needs a certificate: {error}. To get one, {CERTIFY_CLIENT}"
        ) from error


def greet(sock: Stream, settings: Settings, node_id: int) -> Welcome:
    """Run the handshake on a blocking socket. Raise HandshakeError or OSError if it fails."""
    hello = Hello(
        LIBRARY.prefix + settings.cluster.name, CLIENT_PROTOCOL, from_id=0, to_id=node_id, run_id=""
    )
    return introduce(sock, hello)
