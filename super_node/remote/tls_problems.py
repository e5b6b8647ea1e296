"""Diagnoses a failed TLS connection to a node, and suggests the fix."""

from __future__ import annotations

import ssl
from pathlib import Path

from super_node.raft.security.authority import has_signed
from super_node.raft.security.certificate_fields import parse_certificate
from super_node.raft.security.certificates import Holder, holders, out_of_date
from super_node.raft.security.pem import read_certificates, read_fields, read_key
from super_node.remote.connection import ClosedError, client_files, shown_at
from super_node.runtime.program import PROGRAM
from super_node.settings import SecuritySettings

_OTHER_HOST = (62, 64)  # OpenSSL's codes for a certificate that lacks the name, or the address


def tls_problem(
    address: tuple[str, int], timeout_s: float, security: SecuritySettings, cause: Exception
) -> str | None:
    """What keeps TLS with this node from working; None if it is something else."""
    if isinstance(cause, ssl.SSLCertVerificationError):
        if cause.verify_code in _OTHER_HOST and (node := _node(address, timeout_s)):
            return f"its certificate is not valid for the host {address[0]}: {node.fix(PROGRAM)}"
        return f"its certificate cannot be verified with security.tls.ca: {cause.verify_message}"
    if not isinstance(cause, ssl.SSLError | ConnectionResetError | BrokenPipeError | ClosedError):
        return None
    if problem := _unusable(client_files(security)):
        return problem
    if not isinstance(cause, ClosedError) and not shown_at(address, timeout_s):
        return "does not use TLS: check that security.client_tls is true in its config.yaml"
    return wrong_certificate(address, timeout_s, security, trusted=False)


def wrong_certificate(
    address: tuple[str, int], timeout_s: float, security: SecuritySettings, *, trusted: bool
) -> str | None:
    """Why the user's certificate cannot log it in at this node, if so. trusted: it passed the handshake.

    The node's certificate tells the cluster's name: a follower's machine has no config.yaml."""
    files = client_files(security)
    if "ssl_certfile" not in files or (node := _node(address, timeout_s)) is None:
        return None
    file, ca = files["ssl_certfile"], files["ssl_ca_certs"]
    try:
        chain, cas = read_certificates(file), read_certificates(ca)
        fields = read_fields(file)[0]
    except OSError as error:
        return str(error)
    wanted = Holder(node.cluster, "client", security.login.user or "")
    named = holders(fields.uris)
    problem = out_of_date(fields)
    if wanted not in named:
        problem = f"is for {named[0] if named else 'another program'}, not for {wanted}"
    elif not trusted and not any(has_signed(each, chain[-1]) for each in cas):
        problem = f"is signed by a CA that is not in {ca}"
    return problem and f"{file} {problem}: {wanted.fix(PROGRAM)}"


def _node(address: tuple[str, int], timeout_s: float) -> Holder | None:
    """Who the node says it is. Nothing proves it: for the text of errors alone."""
    try:
        return holders(parse_certificate(shown_at(address, timeout_s)).uris)[0]
    except ValueError, IndexError:
        return None


def _unusable(files: dict[str, Path]) -> str | None:
    """Which of a client's files cannot be used, and why."""
    try:
        read_certificates(files["ssl_ca_certs"])
        if "ssl_certfile" in files:
            certificate, key = files["ssl_certfile"], files["ssl_keyfile"]
            if read_certificates(certificate)[0].public_key() != read_key(key).public_key():
                return f"{key} is not the key of {certificate}: copy both again"
    except OSError as error:
        return str(error)
    return None
