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
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from cryptography.hazmat.primitives.serialization import Encoding
from msgspec.structs import replace

from super_node.cli.certs import follower_user
from super_node.cli.options import add_json, command_line
from super_node.cli.output import failed, print_json
from super_node.commands import RefusedError
from super_node.follower.access_file import Access, file_name, to_text
from super_node.ledger.arguments import outside_id
from super_node.ledger_client.follower import decode_info, info_command
from super_node.operations.settings import in_force
from super_node.raft.cli.options import add_config
from super_node.raft.security.pem import for_openssl, read_certificates
from super_node.raft.text.formatting import counted, shown_address
from super_node.remote.cluster import ClusterClient, ClusterError, TryNextNode, UnavailableError
from super_node.remote.link import REPLY_TIMEOUT_S, Link, client_address, client_settings, error_text, fields
from super_node.runtime.asking import TRY_AGAIN
from super_node.runtime.formatting import printable
from super_node.runtime.program import PROGRAM
from super_node.security.rights import hash_of, user_of
from super_node.settings import Settings
from super_node.settings.shared import keys_in

RETRY_S = 10.0  # for a leader, and for a new cluster to put its rules in force
AT_ONCE = 500  # followers
_COMMAND = "follower-access"
# A node that cannot catch up with the log takes its time to refuse each name, so it gets one first.
_PROBE = ["ACL", "GETUSER", "follower-access.probe"]


class AccessError(Exception):
    """The command cannot go on; the text says why."""


class RequestedLogin(NamedTuple):
    """A user to create. name: whose it is, for messages. access: without its secret. rules: begin with `on`
    and the key pattern."""

    name: str
    access: Access
    rules: list[str]


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node follower-access`."""
    parser.description = (
        "Create a user for each follower, and print the access file that its owner passes to the "
        "`follower` command. The password is shown only once."
    )
    add_config(parser)
    parser.add_argument("names", nargs="+", type=_names, metavar="NAME", help="follower ids")
    add_output_options(parser)


def add_output_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that `owner-access` has too."""
    parser.add_argument(
        "--dir",
        type=Path,
        help="write a file USER.access for each user to this directory instead of printing it",
    )
    parser.add_argument(
        "--new-secret",
        action="store_true",
        help="replace an existing password; the old password stops working immediately",
    )
    add_json(parser)


def _names(text: str) -> list[str]:
    """An argparse type: ids of followers, with commas or spaces between. A byte order mark is ignored."""
    try:
        names = [
            outside_id(os.fsencode(name)) for name in text.replace(",", " ").replace("\ufeff", "").split()
        ]
    except RefusedError as refused:
        raise argparse.ArgumentTypeError(refused.error.removeprefix("ERR ")) from None
    if not names:
        raise argparse.ArgumentTypeError("give a follower's id")
    if "default" in names:
        raise argparse.ArgumentTypeError(
            "`default` is the user of clients without a login: choose another id"
        )
    return names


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
    return replies


def _for_all(command: str, cluster: ClusterClient, settings: Settings) -> Access:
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
                "this cluster has no users (security.users_file), so nobody needs a login. A self-reporting "
                f"follower runs as: {PROGRAM} follower --id NAME --connect {','.join(connect)}"
            )
        warning = "clients can connect without a login until the users file contains `user default off`"
        failed(command, f"warning: {warning}")
    asked = next((each for each in nodes if (each["host"], each["client_port"]) == cluster.address), nodes[0])
    ca, fingerprint, security = "", "", settings.security
    if security.client_tls:
        file = Path(security.tls.ca or "")
        ca = "".join(each.public_bytes(Encoding.PEM).decode() for each in read_certificates(file))
        shown = ssl.get_server_certificate(
            cluster.address, ca_certs=for_openssl(file, "certificate"), timeout=REPLY_TIMEOUT_S
        )
        fingerprint = hashlib.sha256(ssl.PEM_cert_to_DER_cert(shown)).hexdigest()
    url = settings.web.url
    if url and urlsplit(url).port not in {each["http_port"] for each in nodes}:
        fingerprint = ""  # a reverse proxy shows its own certificate
    url = url or f"{'https' if ca else 'http'}://{shown_address((asked['host'], asked['http_port']))}"
    wanted = settings.rewards.follower_version
    version = wanted if isinstance(wanted, str) else wanted[-1]
    return Access(settings.cluster.name, "", "", "", connect, version, f"{url}/f/", fingerprint, ca)


def _logins(names: list[str], cluster: ClusterClient, shared: Access) -> Iterator[RequestedLogin]:
    """Raises UnavailableError."""
    for first in range(0, len(names), AT_ONCE):
        batch = names[first : first + AT_ONCE]
        infos = _ask_all(cluster, [info_command(name) for name in batch])
        for name, info in zip(batch, infos, strict=True):
            checked = not error_text(info) and decode_info(info).check is not None
            access = replace(
                shared, follower=name, user=user_of(name), page=shared.page + name, checked=checked
            )
            yield RequestedLogin(name, access, follower_user(name).split()[2:])


def _give(
    cluster: ClusterClient, logins: list[RequestedLogin], options: argparse.Namespace, skip_existing: bool
) -> Iterator[Access | str]:
    """Create the users. Yield each access, or why there is none. Raises AccessError, UnavailableError."""
    wanted: list[tuple[str, Access, list[str]]] = []
    known = _ask_all(cluster, [["ACL", "GETUSER", each.access.user] for each in logins])
    for login, described in zip(logins, known, strict=True):
        user, secret = login.access.user, secrets.token_hex(24)
        taken = None if _is_only_invited(login, described) else described
        if skip_existing and not options.new_secret and _is_own_user(login, taken):
            continue
        if problem := error_text(described) or _why_not(login, taken, options):
            yield f"{login.name}: {problem}"
            continue
        rules = [*login.rules] if described is None else ["on"]
        if options.new_secret:  # else not: should two operators make it at once, neither locks the other out
            rules.append("resetpass")
        words = ["ACL", "SETUSER", user, *rules, f"#{hash_of(secret)}"]
        wanted.append((login.name, replace(login.access, secret=secret), words))
    try:
        answers = _ask_all(cluster, [words for *_, words in wanted]) if wanted else []
    except UnavailableError as error:
        raise AccessError(f"{error}. If a user was created despite this error, use --new-secret") from None
    for (name, access, _), answer in zip(wanted, answers, strict=True):
        yield f"{name}: {problem}" if (problem := error_text(answer)) else access


def _is_own_user(login: RequestedLogin, described: Any) -> bool:
    """Whether the user that ACL GETUSER has described exists, and is this login's."""
    return (
        described is not None
        and not error_text(described)
        and fields(described).get("keys") == login.rules[1]
    )


def _is_only_invited(login: RequestedLogin, described: Any) -> bool:
    """Whether this is an owner's user that logs in only by link, and so can get a first password."""
    if not login.access.owner or not _is_own_user(login, described):
        return False
    return fields(described)["flags"] == ["on"] and not fields(described)["passwords"]


def _why_not(login: RequestedLogin, described: Any, options: argparse.Namespace) -> str | None:
    """Why the login gets no secret. described: what ACL GETUSER says of its user."""
    user = login.access.user
    if described is not None and not _is_own_user(login, described):
        return f"the user {user} already exists with different permissions: choose another id"
    if options.new_secret:
        return None
    if described is not None:
        return "already has a login, which is unchanged; use --new-secret to replace its password"
    if options.dir is not None and os.path.lexists(file := options.dir / file_name(user)):
        return f"{file} already exists, but the cluster has no such user; --new-secret replaces the file"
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
            f"{file}: {error.strerror}. {access.user} and later users may have been created, but their "
            "passwords were not saved: use --new-secret for them"
        ) from None


def run(options: argparse.Namespace) -> int:
    """Prints or writes each follower's text; 0, or 1 if any has got none. Raises ConfigError."""
    names = list(dict.fromkeys(name for each in options.names for name in each))
    return give_access(_COMMAND, partial(_logins, names), options)


def give_access(
    command: str,
    logins_of: Callable[[ClusterClient, Access], Iterable[RequestedLogin]],
    options: argparse.Namespace,
    *,
    skip_existing: bool = False,
) -> int:
    """Create the users, print or write their access files, and return the exit code. logins_of gets what is
    the same for all. skip_existing: a user that exists is no failure. Raises ConfigError."""
    settings = client_settings(options.config)
    made: list[Access] = []
    exit_code = 0
    # Not the nearest node: the texts link to the node that replies, which should be the same in every run.
    cluster = ClusterClient(map(client_address, settings.cluster.nodes), settings.security, RETRY_S)
    directory = options.dir
    try:
        settings = in_force(cluster, settings, keys_in(os.environ))
        logins = list(logins_of(cluster, _for_all(command, cluster, settings)))
        if directory is not None:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            tempfile.TemporaryFile(dir=directory).close()  # before any secret depends on it
        for first in range(0, len(logins), AT_ONCE):
            for access in _give(cluster, logins[first : first + AT_ONCE], options, skip_existing):
                if isinstance(access, str):
                    exit_code = failed(command, printable(access))
                    continue
                if directory is not None:
                    _write(directory, access)
                elif not options.json:
                    print("\n" * bool(made) + to_text(access), end="")
                made.append(access)
    except (AccessError, ClusterError, OSError) as error:
        exit_code = failed(command, error)
    finally:
        cluster.close()
    if options.json:
        print_json(made)
    elif made:
        where = (
            "Send each text"
            if directory is None
            else f"Wrote {counted(len(made), 'access file')} to {directory}. Send each file"
        )
        revoke = command_line(options.config, "cli", "ACL", "DELUSER", made[0].user)
        print(
            f"{where} only to its owner; the cluster cannot show a password again.\n"
            f"To revoke a login: {revoke}",
            file=sys.stderr,
        )
    elif not exit_code:
        print("Nobody needs a new login.", file=sys.stderr)
    return exit_code
