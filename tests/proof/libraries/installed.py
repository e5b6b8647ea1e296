"""The newest release of each library, in .libraries/, and programs that run with them.

`python -m tests.proof.libraries.installed` installs them afresh. Some need a newer Python or Node than Debian
has: micromamba brings both; without it those on PATH are taken.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.cluster import ROOT

HOME = ROOT / ".libraries"
VERSIONS = HOME / "versions.json"  # written last: the installation is whole
# By environment. One that cannot live beside the others gets its own: both redlocks are the module `redlock`.
PACKAGES = {
    "pip": """redis valkey django django-redis redlock-py python-redis-lock pottery cashews aiocache limits
        slowapi fastapi uvicorn flask-limiter flask-caching flask-session dogpile.cache celery
        python-socketio requests""",
    "pip-redlock": "redlock",
    "npm": """redis ioredis keyv @keyv/redis cache-manager connect-redis express express-session
        rate-limiter-flexible express-rate-limit rate-limit-redis fastify @fastify/rate-limit redlock
        @sesamecare-oss/redlock redis-semaphore socket.io socket.io-client @socket.io/redis-adapter""",
}
NPM_BETA = "redlock-beta@npm:redlock@5.0.0-beta.2"  # not the latest, but many run it
VARIABLES = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
VARIABLES["PATH"] = f"{HOME / 'languages' / 'bin'}{os.pathsep}{os.environ['PATH']}"


def says(*command: str | Path, timeout_s: float = 600, cwd: Path = HOME) -> str:
    """The output of a command that has to succeed."""
    done = subprocess.run(
        command, cwd=cwd, env=VARIABLES, input="", capture_output=True, text=True, timeout=timeout_s
    )
    assert done.returncode == 0, f"{str(command)[:300]}:\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout


def _pip(environment: str) -> dict[str, str]:
    """First asks for the newest release of each alone, then for exactly these: pip cannot hold one back."""
    says("python3", "-m", "venv", environment)
    install = (HOME / environment / "bin" / "pip", "install", "--quiet", "--disable-pip-version-check")
    alone = ("--dry-run", "--no-deps", "--ignore-requires-python", "--report", "-")
    report = json.loads(says(*install, *alone, *PACKAGES[environment].split()))
    newest = {each["metadata"]["name"].lower(): each["metadata"]["version"] for each in report["install"]}
    says(*install, "--no-compile", *(f"{name}=={version}" for name, version in newest.items()))
    return newest


def _npm(environment: str) -> dict[str, str]:
    """Without @latest npm takes an older release that fits this Node or another package's peers."""
    names, home = PACKAGES[environment].split(), HOME / environment
    home.mkdir()
    options = ("--no-package-lock", "--legacy-peer-deps", "--engine-strict", "--ignore-scripts", "--no-audit")
    says("npm", "install", "--prefix", home, *options, NPM_BETA, *(f"{name}@latest" for name in names))
    return {
        name: json.loads((home / "node_modules" / name / "package.json").read_text())["version"]
        for name in [*names, NPM_BETA.partition("@")[0]]
    }


def install() -> None:
    shutil.rmtree(HOME, ignore_errors=True)
    HOME.mkdir()
    if shutil.which("micromamba"):
        place = ("--prefix", HOME / "languages", "--channel", "conda-forge")
        says("micromamba", "create", "--yes", "--quiet", *place, "python=3.14", "nodejs")
    print(says("python3", "--version").strip(), "and Node", says("node", "--version").strip(), flush=True)
    with ThreadPoolExecutor() as pool:
        found = pool.map(lambda each: (_npm if each == "npm" else _pip)(each), PACKAGES)
        VERSIONS.write_text(json.dumps(dict(zip(PACKAGES, found, strict=True))))


def versions() -> dict[str, dict[str, str]]:
    """By environment and package."""
    return json.loads(VERSIONS.read_text())


def _command(environment: str, program: str, arguments: tuple[object, ...]) -> list[str]:
    if environment == "npm":
        return ["node", "--eval", program, "--", *map(str, arguments)]
    return [str(HOME / environment / "bin" / "python"), "-u", "-c", program, *map(str, arguments)]


def run(environment: str, program: str, *arguments: object, timeout_s: float = 60) -> str:
    """The output of a program that has to succeed: JavaScript for "npm", else Python, as text. Its arguments
    begin at process.argv[1] or sys.argv[1]."""
    return says(*_command(environment, program, arguments), timeout_s=timeout_s, cwd=HOME / environment)


@contextlib.contextmanager
def started(environment: str, program: str, *arguments: object) -> Iterator[subprocess.Popen[str]]:
    """The same in the background, with pipes to stdin and stdout. It is killed at the end, children too."""
    with subprocess.Popen(
        _command(environment, program, arguments), cwd=HOME / environment, env=VARIABLES, text=True,
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True,
    ) as process:  # fmt: skip
        try:
            yield process
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


if __name__ == "__main__":
    try:
        install()
    except (AssertionError, FileNotFoundError) as error:
        sys.exit(
            f"{error}\nThe newest libraries cannot be installed. If Python or Node is missing or too old, "
            "put micromamba or newer ones on PATH. If two packages conflict, give one its own environment in "
            "PACKAGES."
        )
    for environment, packages in versions().items():
        print(f"{environment}:", ", ".join(f"{name} {packages[name]}" for name in sorted(packages)))
