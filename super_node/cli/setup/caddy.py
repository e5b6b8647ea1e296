"""Adds the cluster's site to the system's Caddy, and keeps it current: the command `update-caddy`.

super-node-caddy.path runs that command as root when the node has changed its site.json. Root never installs
the node's own Caddyfile: with its directives, the node's user could read the keys of Caddy's other sites.
"""

from __future__ import annotations

import argparse
import json
import os
import pwd
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlsplit
from urllib.request import urlopen

import msgspec

from super_node.cli.setup.errors import SetupError
from super_node.raft.settings.files import MAX_CONFIG_BYTES, read_limited
from super_node.runtime.program import PROGRAM, ROOT
from super_node.server.caddy_site import (
    DIRECTORY,
    SITE_FILE,
    SYSTEM_DATA_DIR,
    UPDATE_FAILED,
    CaddySite,
    served_name,
)

CADDYFILE = Path("/etc/caddy/Caddyfile")
INSTALLED_SITE = Path("/etc/caddy/super-node/Caddyfile")
WANTED_SITE = SYSTEM_DATA_DIR / DIRECTORY / SITE_FILE
IMPORT_LINE = f"import {INSTALLED_SITE}"
SERVICE = "super-node-caddy.service"
TRIGGERS = ("super-node-caddy.path", "super-node-caddy.timer")
SITE_PATIENCE_S = 60
ASK_PATIENCE_S = 10
_IMPORT = re.compile(rf"(?m)^[ \t]*{re.escape(IMPORT_LINE)}\b")
_ENVIRONMENT_FILE = re.compile(r"(?m)^(.+) \(ignore_errors=\w+\)$")
_ASSIGNMENT = re.compile(r"""(?m)^[ \t]*(\w+)[ \t]*=[ \t]*(?:'([^']*)'|"((?:[^"\\]|\\[\s\S])*)"|(.*))""")
_OWN_PROXY = "or add --own-proxy and configure the proxy yourself (docs/operating/tls.md)"
_INSTALL = f"Install Caddy as a service (https://caddyserver.com/docs/install), {_OWN_PROXY}"
_CORRECT = (
    f"Correct {CADDYFILE}, with braces around each site and with its variables in Environment= or "
    f"EnvironmentFile= of caddy.service, {_OWN_PROXY}"
)
_READ_LOG = f"Read the log: sudo journalctl -u caddy -u {SERVICE}"


def add_options(parser: argparse.ArgumentParser) -> None:
    """Describe the command, which has no options."""
    parser.description = (
        "Update Caddy's site from the node's members and web.url, and reload Caddy. "
        "After `setup` or `join`, systemd runs this command whenever they change."
    )


def run(_options: argparse.Namespace) -> int:
    """Install the site and reload Caddy. Return the exit code. The node reports a failure as a problem."""
    installed = None
    try:
        while (site := _wanted_site()) != installed:  # systemd ignores changes while this command runs
            _install_site(site)
            _reload()
            installed = site
        _check_permission(site.name, _other_sites())
        UPDATE_FAILED.unlink(missing_ok=True)
    except (SetupError, OSError) as error:
        print(f"{PROGRAM}: {error}", file=sys.stderr)
        with suppress(OSError):
            UPDATE_FAILED.touch()
        return 1
    return 0


def check(url: str) -> None:
    """Raise SetupError unless Caddy can serve the URL on this machine. Changes nothing."""
    name = served_name(url)
    if name is None:
        raise SetupError(f"Caddy cannot serve {url}. Give a domain without a port, {_OWN_PROXY}")
    _check_ports()
    if _has_service():
        others = _other_sites()
        _validate(name, f"{name} {{\n}}\n", others)
        _check_permission(name, others)
    elif not shutil.which("apt-get"):
        raise SetupError(f"Caddy's service is not installed. {_INSTALL}")
    elif any(Path("/var/lib/apt/lists").glob("*_Packages*")):  # a fresh image has no lists yet
        _run("apt-get", "install", "--simulate", "caddy", fix=_INSTALL)


def install() -> None:
    """Install Caddy if it is missing, the site, and the units that update the site. Raises SetupError."""
    if not _has_service():
        _install_package()
    deadline_s = time.monotonic() + SITE_PATIENCE_S
    while not WANTED_SITE.exists() and time.monotonic() < deadline_s:
        time.sleep(0.2)
    try:
        _install_site(_wanted_site())
        if not _IMPORT.search(_caddyfile()):
            with CADDYFILE.open("a") as file:  # keeps its owner and mode, and a symbolic link
                file.write(f"\n{IMPORT_LINE}\n")
        for unit in (SERVICE, *TRIGGERS):
            _write(Path("/etc/systemd/system", unit), (ROOT / "deploy" / unit).read_text())
    except OSError as error:
        raise SetupError(f"cannot configure Caddy: {error}. Fix that, and repeat the command") from None
    _run("systemctl", "enable", "--now", "caddy.service", *TRIGGERS)
    _run("systemctl", "restart", *TRIGGERS)  # after a restore, the watched directory may be a new one
    _run("systemctl", "start", SERVICE)  # a restart would kill an update that the path unit has begun


def _check_ports() -> None:
    caddy = _property("MainPID")
    for port in (80, 443):
        listeners = _run("ss", "-Hltnp", f"sport = :{port}", fix="Install the package iproute2")
        for program, pid in re.findall(r'\("(.*?)",pid=(\d+)', listeners):
            if pid != caddy:
                raise SetupError(
                    f"Caddy needs port {port}, but {program} (process {pid}) uses it. Stop it, {_OWN_PROXY}"
                )


def _has_service() -> bool:
    if _property("LoadState") == "not-found" or not CADDYFILE.exists():
        return False
    # The package creates the user last, so an interrupted installation lacks it.
    return subprocess.run(["id", _user()], capture_output=True, check=False).returncode == 0


def _install_package() -> None:
    # The two commands may fail for reasons that do not concern Caddy, such as another repository.
    quiet = ("env", "DEBIAN_FRONTEND=noninteractive")
    for command in (("dpkg", "--configure", "--pending"), ("apt-get", "update")):
        subprocess.run([*quiet, *command], stdin=subprocess.DEVNULL, capture_output=True, check=False)
    options = ("-oDPkg::Lock::Timeout=300", "-oDPkg::Options::=--force-confold", "--no-install-recommends")
    _run(*quiet, "apt-get", "install", "--yes", *options, "caddy", "ca-certificates", fix=_INSTALL)


def _wanted_site() -> CaddySite:
    try:
        return msgspec.json.decode(read_limited(WANTED_SITE, MAX_CONFIG_BYTES), type=CaddySite)
    except (OSError, msgspec.DecodeError) as error:
        raise SetupError(
            f"cannot read {WANTED_SITE}: {error}. The node writes it when it has a quorum and web.url: "
            f"see `sudo {PROGRAM} status`"
        ) from None


def _install_site(site: CaddySite) -> None:
    """Replace the site file, but only with one that Caddy accepts together with its other sites."""
    directory = INSTALLED_SITE.parent
    directory.mkdir(exist_ok=True)
    directory.chmod(0o755)
    _write(site.ca_file(directory), site.ca)
    others = _other_sites()
    taken = _served_names(others)  # the operator may have given a former domain a site of its own
    site = msgspec.structs.replace(
        site, former_names=tuple(name for name in site.former_names if name not in taken)
    )
    _validate(site.name, site.caddyfile(directory), others)
    _write(INSTALLED_SITE, site.caddyfile(directory))


def _other_sites() -> Any:
    """Return Caddy's JSON configuration without the cluster's site."""
    # Caddy rejects a file without any block.
    return json.loads(_ask_caddy("adapt", f"{_IMPORT.sub('', _caddyfile())}\n(unused) {{\n}}\n", _CORRECT))


def _served_names(config: Any) -> set[str]:
    return set(_hosts(config.get("apps", {}).get("http")))


def _validate(name: str, site_text: str, others: Any) -> None:
    if name in _served_names(others):
        raise SetupError(f"{CADDYFILE} already serves {name}. Remove that site, {_OWN_PROXY}")
    _ask_caddy("validate", f"{_IMPORT.sub('', _caddyfile())}\n{site_text}", _CORRECT)


def _check_permission(name: str, config: Any) -> None:
    """Raise SetupError if the global option `on_demand_tls` forbids a certificate for this name.

    An endpoint that does not respond proves nothing, because Caddy itself may serve it once it runs."""
    on_demand = config.get("apps", {}).get("tls", {}).get("automation", {}).get("on_demand", {})
    endpoint = on_demand.get("ask") or on_demand.get("permission", {}).get("endpoint", "")  # since Caddy 2.8
    if not endpoint.startswith(("http://", "https://")):
        return

    try:
        url = urlsplit(endpoint)
        query = f"{url.query}&domain={name}".removeprefix("&")
        urlopen(url._replace(query=query).geturl(), timeout=ASK_PATIENCE_S).close()
    except HTTPError as error:
        error.close()
        raise SetupError(
            f"Caddy cannot obtain a certificate for {name}: the `ask` endpoint of on_demand_tls in "
            f"{CADDYFILE} refuses that name with HTTP status {error.code}. Make the endpoint allow it, "
            f"{_OWN_PROXY}"
        ) from None
    except OSError, HTTPException, ValueError:
        return


def _hosts(config: object) -> Iterator[str]:
    """Yield the names of all host matchers in a part of Caddy's JSON configuration."""
    if isinstance(config, dict):
        yield from (str(each).lower() for each in config.get("host", ()))
        config = list(config.values())
    if isinstance(config, list):
        for each in config:
            yield from _hosts(each)


def _ask_caddy(command: str, text: str, fix: str) -> str:
    """Run a command on a draft of the Caddyfile. The draft is beside that file, for relative imports.

    Validation creates log files, so it runs as the service's user. It also has the service's variables."""
    user = _account()
    with tempfile.NamedTemporaryFile(dir=CADDYFILE.parent, prefix=".Caddyfile-") as draft:
        draft.write(os.fsencode(text))
        draft.flush()
        shutil.chown(draft.name, user.pw_uid)
        caddy = ("caddy", command, "--adapter", "caddyfile", "--config", draft.name)
        try:
            return _run(*caddy, fix=fix, title=f"caddy {command}", **_like_service(user))
        except SetupError as error:
            raise SetupError(str(error).replace(draft.name, str(CADDYFILE))) from None


def _like_service(user: pwd.struct_passwd) -> dict[str, Any]:
    """Return the options of subprocess.run that give a command the user and the variables of caddy.service.

    The variables must not reach `runuser`, which runs as root: Caddy's user may own their file."""
    variables = {"HOME": user.pw_dir, "USER": user.pw_name, "PATH": os.environ.get("PATH", os.defpath)}
    for assignment in shlex.split(_property("Environment")):
        name, _, value = assignment.partition("=")
        variables[name] = value
    for path in _ENVIRONMENT_FILE.findall(_property("EnvironmentFiles")):
        with suppress(OSError):  # the file may be optional
            variables |= variables_in(os.fsdecode(Path(path).read_bytes()))

    return {
        "executable": shutil.which("caddy"),
        "user": user.pw_uid,
        "group": user.pw_gid,
        "extra_groups": os.getgrouplist(user.pw_name, user.pw_gid),
        "env": variables,
    }


def variables_in(text: str) -> dict[str, str]:
    """Return the variables of an EnvironmentFile, as systemd.exec(5) describes it."""
    variables = {}
    for name, single_quoted, double_quoted, bare in _ASSIGNMENT.findall(text.replace("\\\n", "")):
        unescaped = re.sub(r'\\(["\\`$])', r"\1", double_quoted) or re.sub(r"\\(.)", r"\1", bare.strip())
        variables[name] = single_quoted or unescaped
    return variables


def _reload() -> None:
    if _property("ActiveState") != "active":
        return
    try:
        _run("systemctl", "reload", "caddy.service")
    except SetupError:
        config = json.loads(_ask_caddy("adapt", _caddyfile(), _READ_LOG))
        # A Caddy that has refused the change still serves the other sites, and might not start again.
        if _property("ActiveState") == "active" and not config.get("admin", {}).get("disabled"):
            raise
        _run("systemctl", "restart", "caddy.service")


def _caddyfile() -> str:
    return os.fsdecode(CADDYFILE.read_bytes())


def _write(path: Path, text: str) -> None:
    """Replace a file atomically with one that all users can read."""
    with tempfile.NamedTemporaryFile(dir=path.parent, prefix=".", delete=False) as file:
        file.write(text.encode())
        file.flush()
        os.fchmod(file.fileno(), 0o644)
        os.fsync(file.fileno())
    Path(file.name).replace(path)


def _user() -> str:
    return _property("User") or "root"


def _account() -> pwd.struct_passwd:
    user = _user()
    try:
        return pwd.getpwuid(int(user)) if user.isdecimal() else pwd.getpwnam(user)
    except KeyError:
        raise SetupError(f"the user {user} of caddy.service does not exist. {_INSTALL}") from None


def _property(name: str) -> str:
    return _run("systemctl", "show", "--value", "--property", name, "caddy.service").strip()


def _run(*command: str, fix: str = _READ_LOG, title: str = "", **options: Any) -> str:
    """Return a command's output. Raises SetupError with the last line of its errors."""
    try:
        done = subprocess.run(
            command,
            cwd="/",
            stdin=subprocess.DEVNULL,
            capture_output=True,
            errors="replace",
            check=False,
            **options,
        )
    except OSError as error:
        raise SetupError(f"cannot run {command[0]}: {error.strerror}. {fix}") from None
    if done.returncode != 0:
        reason = done.stderr.strip().rpartition("\n")[2].rstrip(".")
        raise SetupError(f"`{title or ' '.join(command)}` failed: {reason}. {fix}")
    return str(done.stdout)
