"""What `super-node demo --secure` protects its cluster with: a CA, certificates, and a file of users."""

from __future__ import annotations

import secrets
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from super_node.cli.certs import certify_client, follower_user, operator_user
from super_node.raft.security.authority import certify_node, make_ca
from super_node.raft.settings import TlsSettings
from super_node.security.rights import hash_of
from super_node.settings import LoginSettings, SecuritySettings

ADMIN, MONITOR = "admin", "monitor"
_MONITOR_RIGHTS = (
    "~* &* +@read +subscribe +psubscribe +unsubscribe +punsubscribe +@connection +info +raft|info"
)


class Protection(NamedTuple):
    """security: for config.yaml; the operators' commands are `admin` by it. secret: the monitor's."""

    security: SecuritySettings
    secret: str

    def of(self, user: str) -> SecuritySettings:
        """The same with the login of this user, by its certificate."""
        security = self.security
        return SecuritySettings(tls=security.tls, client_tls=True, login=LoginSettings(user=user))


def protect(directory: Path, cluster: str, hosts: Mapping[int, str], followers: Sequence[str]) -> Protection:
    """Makes in the directory what is not there yet; the monitor gets a new secret each time.

    hosts: of the nodes, by id.
    admin may do everything and each follower may speak for itself alone: their certificates log them in.
    monitor may read everything, and has a secret, for browsers. Raises OSError, ValueError.
    """
    certs, users_file, secret = directory / "certs", directory / "users.acl", secrets.token_hex(32)
    if not (certs / "ca.pem").exists():
        make_ca(certs, cluster)
    for number, host in hosts.items():
        if not (certs / f"node-{number}.pem").exists():
            certify_node(certs, cluster, number, host)
    for user in (ADMIN, *followers):
        if not (certs / f"client-{user}.pem").exists():
            certify_client(certs, cluster, user, for_browsers=False)
    lines = [
        "user default off",
        operator_user(ADMIN),
        f"user {MONITOR} on #{hash_of(secret)} {_MONITOR_RIGHTS}",
        *map(follower_user, followers),
    ]
    users_file.write_text("\n".join(lines) + "\n", encoding="utf-8")
    tls = TlsSettings(
        cert=str(certs / "node-{id}.pem"), key=str(certs / "node-{id}.key"), ca=str(certs / "ca.pem")
    )
    login = LoginSettings(user=ADMIN)
    return Protection(
        SecuritySettings(tls=tls, client_tls=True, users_file=str(users_file), login=login), secret
    )
