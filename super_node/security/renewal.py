"""Renews the certificates of a managed cluster with the ca.key beside ca.pem.

A renewal signs the same key again, so it replaces only one file, and a crash leaves a matching pair.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

from super_node.raft.security.pem import read_certificates, read_fields
from super_node.runtime.private_files import write_private

ADMIN_FILE = "client-admin.pem"
RENEWAL_DAYS = 365  # before a certificate expires: the time that is left to fix a failing renewal


class RenewalError(OSError):
    """A certificate is due, but was not renewed."""

    def __init__(self, cause: str, fix: str) -> None:
        super().__init__(f"{cause}. {fix}")
        self.cause = cause
        self.fix = fix


def renew(file: Path, ca: Path, hosts: Sequence[str] = (), *, days: int = RENEWAL_DAYS) -> bool:
    """Renew the certificate if it expires within `days`, is not valid yet, or lacks one of the hosts.

    Returns whether it was renewed. Raises RenewalError."""
    now = datetime.now(UTC)
    try:
        old = read_fields(file)[0]
        cas = read_fields(ca)
    except OSError:  # whoever uses the files reports that
        return False
    has_hosts = all(map(old.has_host, hosts))
    if has_hosts and old.not_before <= now < old.not_after - timedelta(days=days):
        return False
    failure = f"{file} cannot be renewed"
    if not any(issuer.not_before <= now < issuer.not_after for issuer in cas):
        raise RenewalError(f"{failure}: {ca} is not valid on {now:%Y-%m-%d}", "Correct this machine's clock")
    try:
        from super_node.raft.security.authority import signed_again  # here: see raft/security/pem.py
    except (ImportError, OSError) as error:  # such as during an upgrade, which must not stop the node
        raise RenewalError(f"{failure}: {error}", "If this lasts, restart the node") from None
    try:
        renewed = signed_again(ca.parent, read_certificates(file)[0], hosts, now)
    except (OSError, ValueError) as error:
        fix = (
            f"Copy ca.pem and ca.key from another machine of the cluster to {ca.parent}, and restart the "
            "node. If no machine has them, restore a backup with `setup --restore`"
        )
        raise RenewalError(f"{failure}: {error}", fix) from None
    try:
        write_private(file, renewed, mode=0o644)
    except OSError as error:
        fix = f"Make sure that {file.parent} is writable and that its disk has free space"
        raise RenewalError(f"{failure}: {error.strerror}", fix) from None
    return True
