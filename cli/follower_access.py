"""`super-node follower-access NAME …`: creates a user for each follower, and the access file for its owner.

The password is generated here, and only its hash is sent. A follower that already has a user is left
unchanged, unless --new-secret is given.
"""

from __future__ import annotations

import argparse
import hashlib
import os
import secrets
import ssl
import sys
import tempfile
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.serialization import Encoding
from msgspec.structs import replace

from cli.certs import follower_user
from cli.options import add_config, add_json, command_line
from cli.output import failed, print_json
from clients.connection import shown_address
from commands import RefusedError
from follower.access_file import Access, file_name, to_text
from ledger.arguments import outside_id
from remote.cluster import REPLY_TIMEOUT_S, ClusterClient, TryNextNode, UnavailableError
from remote.link import (
    TRY_AGAIN,
    Link,
    client_address,
    client_settings,
    error_text,
    fields,
    is_unknown_command,
)
from runtime.program import PROGRAM
from security.pem import for_openssl, read_certificates
from security.users import hash_of
from settings import Settings

RETRY_S = 10.0  # for a leader, and for a new cluster to put its rules in force
AT_ONCE = 500  # followers
_COMMAND = "follower-access"
# A node that cannot catch up with the log takes its time to refuse each name, so it gets one first.
_PROBE = ["ACL", "GETUSER", "follower-access.probe"]


class AccessError(Exception):
    """The command cannot go on; the text says why."""


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node follower-access`."""
    parser.description = (
        "Create a user for each follower, and print the access file that its owner passes to the "
        "`follower` command. The password is shown only once."
    )
    add_config(parser)
    parser.add_argument("names", nargs="+", type=_names, metavar="NAME", help="follower ids")
    parser.add_argument(
        "--dir",
        type=Path,
        help="write a file NAME.access for each follower to this directory instead of printing it",
    )
    parser.add_argument(
        "--new-secret",
        action="store_true",
        help="replace an existing password; the old password stops working immediately",
    )
    add_json(parser)


def _names(text: str) -> list[str]:
    """An argparse type: ids of followers, with commas or spaces between."""
    try:
        names = [outside_id(os.fsencode(name)) for name in text.replace(",", " ").split()]
    except RefusedError as refused:
        raise argparse.ArgumentTypeError(refused.error.removeprefix("ERR ")) from None
    if "default" in names:
        raise argparse.ArgumentTypeError("`default` is the user of clients without a login: take another id")
    return names


def user_of(follower: str) -> str:
    """A user's name has no colon, and a follower's id no @."""
    return follower.replace(":", "@")


def _ask_all(cluster: ClusterClient, commands: Sequence[Sequence[str]]) -> list[Any]:
    """Return one node's replies to these idempotent commands. Raises UnavailableError, ConfigError."""

    def request(link: Link) -> list[Any]:
        _definite(link.ask_all([_PROBE]))
        return _definite(link.ask_all(commands))

    return cluster.run(request)


def _definite(replies: list[Any]) -> list[Any]:
    """Return the replies. Raises TryNextNode if another node, or a later attempt, may do better."""
    for error in filter(None, map(error_text, replies)):
        if error.startswith(TRY_AGAIN):
            raise TryNextNode(error)
        if is_unknown_command(error):
            raise TryNextNode(
                "not every node has joined with release 0.6.0 or later: start or upgrade the others"
            )
    return replies


def _for_all(cluster: ClusterClient, settings: Settings) -> Access:
    """What is the same for all followers; `page` lacks the name. Raises AccessError, UnavailableError,
    OSError."""
    members, default = _ask_all(cluster, [["RAFT", "MEMBERS"], ["ACL", "GETUSER", "default"]])
    if error := error_text(members) or error_text(default):
        raise AccessError(error)
    nodes = [fields(each) for each in members]
    connect = [shown_address((each["host"], each["client_port"])) for each in nodes]
    if {"on", "nopass"} <= set(fields(default).get("flags", ())):
        if settings.security.users_file is None:
            raise AccessError(
                "this cluster has no users (security.users_file), so a follower needs none: "
                f"{PROGRAM} follower --id NAME --connect {','.join(connect)}"
            )
        warning = "clients without a login get in too, until the users file says `user default off`"
        failed(_COMMAND, f"warning: {warning}")
    asked = next((each for each in nodes if (each["host"], each["client_port"]) == cluster.address), nodes[0])
    ca, fingerprint, security = "", "", settings.security
    if security.client_tls:
        file = Path(security.tls.ca or "")
        ca = "".join(each.public_bytes(Encoding.PEM).decode() for each in read_certificates(file))
        shown = ssl.get_server_certificate(
            cluster.address, ca_certs=for_openssl(file, "certificate"), timeout=REPLY_TIMEOUT_S
        )
        fingerprint = hashlib.sha256(ssl.PEM_cert_to_DER_cert(shown)).hexdigest()
    page = f"{'https' if ca else 'http'}://{shown_address((asked['host'], asked['http_port']))}/f/"
    wanted = settings.rewards.follower_version
    version = wanted if isinstance(wanted, str) else wanted[-1]
    return Access(settings.cluster.name, "", "", "", connect, version, page, fingerprint, ca)


def _give(
    cluster: ClusterClient, shared: Access, names: list[str], options: argparse.Namespace
) -> Iterator[Access]:
    """Create the users, and report each follower that gets none. Raises AccessError, UnavailableError."""
    wanted: list[tuple[Access, list[str]]] = []
    known = _ask_all(cluster, [["ACL", "GETUSER", user_of(name)] for name in names])
    for name, described in zip(names, known, strict=True):
        user, secret = user_of(name), secrets.token_hex(24)
        if problem := error_text(described) or _why_not(name, described, options):
            failed(_COMMAND, f"{name}: {problem}")
            continue
        rules = follower_user(name).split()[2:] if described is None else ["on"]
        if options.new_secret:  # else not: should two operators make it at once, neither locks the other out
            rules.append("resetpass")
        own = {"follower": name, "user": user, "secret": secret, "page": shared.page + name}
        wanted.append((replace(shared, **own), ["ACL", "SETUSER", user, *rules, f"#{hash_of(secret)}"]))
    try:
        answers = _ask_all(cluster, [words for _, words in wanted]) if wanted else []
    except UnavailableError as error:
        raise AccessError(f"{error}. Should a user have been made all the same, use --new-secret") from None
    for (access, _), answer in zip(wanted, answers, strict=True):
        if problem := error_text(answer):
            failed(_COMMAND, f"{access.follower}: {problem}")
        else:
            yield access


def _why_not(name: str, described: Any, options: argparse.Namespace) -> str | None:
    """Why the follower gets no secret. described: what ACL GETUSER says of its user."""
    user = user_of(name)
    if described is not None and fields(described).get("keys") != f"~follower:{name}":
        return f"the user {user} is there already, and has other rights than this follower's: take another id"
    if options.new_secret:
        return None
    if described is not None:
        return "has a user already, whose secret stays; --new-secret ends that one and makes another"
    if options.dir is not None and os.path.lexists(file := options.dir / file_name(user)):
        return f"{file} is there already, but the cluster has no such user; --new-secret replaces the file"
    return None


def _write(directory: Path, access: Access) -> None:
    """For its owner's eyes alone. Raises AccessError."""
    file = directory / file_name(access.user)
    try:
        file.unlink(missing_ok=True)
        with open(file, "x", encoding="utf-8", opener=partial(os.open, mode=0o600)) as opened:
            opened.write(to_text(access))
    except OSError as error:
        raise AccessError(
            f"{file}: {error.strerror}. From {access.follower} on, users may have been made whose secrets "
            "nobody has: use --new-secret for them"
        ) from None


def run(options: argparse.Namespace) -> int:
    """Prints or writes each follower's text; 0, or 1 if any has got none. Raises ConfigError."""
    settings = client_settings(options.config)
    made: list[Access] = []
    names = list(dict.fromkeys(name for each in options.names for name in each))
    cluster = ClusterClient(map(client_address, settings.cluster.nodes), settings.security, RETRY_S)
    directory = options.dir
    try:
        shared = _for_all(cluster, settings)
        if directory is not None:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            tempfile.TemporaryFile(dir=directory).close()  # before any secret depends on it
        for first in range(0, len(names), AT_ONCE):
            for access in _give(cluster, shared, names[first : first + AT_ONCE], options):
                if directory is not None:
                    _write(directory, access)
                elif not options.json:
                    print("\n" * bool(made) + to_text(access), end="")
                made.append(access)
    except (AccessError, UnavailableError, OSError) as error:
        failed(_COMMAND, error)
    finally:
        cluster.close()
    if options.json:
        print_json(made)
    elif made:
        where = "Send each text" if directory is None else f"Wrote {len(made)} in {directory}: send each file"
        revoke = command_line(options.config, "cli", "ACL", "DELUSER", made[0].user)
        print(
            f"{where} to its follower's owner alone; the cluster cannot show a secret again.\n"
            f"To revoke one: {revoke}",
            file=sys.stderr,
        )
    return 0 if made and len(made) == len(names) else 1
