"""Installs the Redis libraries in .libraries/, and runs programs with them.

    python -m tests.proof.libraries.installed             the versions in pins/
    python -m tests.proof.libraries.installed --newest    the newest releases, pinned in .libraries/pins

Some need a newer Python or Node than Debian has. micromamba installs both; without it those on PATH are used.
"""

from __future__ import annotations

import argparse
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
PINS = Path(__file__).with_name("pins")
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
NPM_OPTIONS = ("--legacy-peer-deps", "--engine-strict", "--ignore-scripts", "--no-audit")
PYTHON, NODE = "python=3.15", "nodejs=26"
VARIABLES = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
VARIABLES["PATH"] = f"{HOME / 'languages' / 'bin'}{os.pathsep}{os.environ['PATH']}"


def says(*command: str | Path, timeout_s: float = 600, cwd: Path = HOME) -> str:
    """The output of a command that has to succeed."""
    done = subprocess.run(
        command, cwd=cwd, env=VARIABLES, input="", capture_output=True, text=True, timeout=timeout_s
    )
    assert done.returncode == 0, f"{str(command)[:300]}:\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout


def _pin_newest_pip(environment: str, pins: Path) -> None:
    """Ask for the newest release of each package alone, then for exactly those, so pip holds none back."""

    def resolved(*arguments: str) -> list[str]:
        report = json.loads(_pip(environment, "--dry-run", "--report", "-", *arguments))
        found = [each["metadata"] for each in report["install"]]
        return sorted(f"{each['name'].lower()}=={each['version']}" for each in found)

    newest = resolved("--no-deps", "--ignore-requires-python", *PACKAGES[environment].split())
    (pins / f"{environment}.txt").write_text("".join(f"{each}\n" for each in resolved(*newest)))


def _pin_newest_npm(pins: Path) -> None:
    """Without @latest, npm picks an older release that fits this Node or another package's peers."""
    names = [NPM_BETA, *(f"{name}@latest" for name in PACKAGES["npm"].split())]
    lock_only = ("--package-lock-only", "--save-exact", "--omit-lockfile-registry-resolved")
    says("npm", "install", "--prefix", pins, *NPM_OPTIONS, *lock_only, *names)


def _pip(environment: str, *arguments: str | Path) -> str:
    pip = HOME / environment / "bin" / "pip"
    return says(pip, "install", "--quiet", "--disable-pip-version-check", *arguments)


def _install_pip(environment: str, pins: Path, newest: bool) -> dict[str, str]:
    says("python3", "-m", "venv", environment)
    if newest:
        _pin_newest_pip(environment, pins)
    file = pins / f"{environment}.txt"
    _pip(environment, "--no-compile", "--no-deps", "--requirement", file)
    pinned = dict(line.split("==") for line in file.read_text().split())
    return {name: pinned[name] for name in PACKAGES[environment].split()}


def _install_npm(environment: str, pins: Path, newest: bool) -> dict[str, str]:
    if newest:
        _pin_newest_npm(pins)
    home = shutil.copytree(pins, HOME / environment, ignore=shutil.ignore_patterns("*.txt"))
    says("npm", "ci", *NPM_OPTIONS, cwd=home)
    return {
        name: json.loads((home / "node_modules" / name / "package.json").read_text())["version"]
        for name in [*PACKAGES[environment].split(), NPM_BETA.partition("@")[0]]
    }


def install(newest: bool = False) -> None:
    """Replace .libraries/ with the pinned versions, or with the newest releases."""
    shutil.rmtree(HOME, ignore_errors=True)
    HOME.mkdir()
    pins = HOME / "pins" if newest else PINS
    pins.mkdir(exist_ok=True)
    if shutil.which("micromamba"):
        place = ("--prefix", HOME / "languages", "--channel", "conda-forge")
        says("micromamba", "create", "--yes", "--quiet", *place, PYTHON, "nodejs" if newest else NODE)
    print(says("python3", "--version").strip(), "and Node", says("node", "--version").strip(), flush=True)
    with ThreadPoolExecutor() as pool:
        found = pool.map(
            lambda each: (_install_npm if each == "npm" else _install_pip)(each, pins, newest), PACKAGES
        )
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
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--newest", action="store_true", help="install the newest releases instead of the pins"
    )
    try:
        install(parser.parse_args().newest)
    except (AssertionError, FileNotFoundError) as error:
        sys.exit(
            f"{error}\nThe libraries cannot be installed. If Python or Node is missing or too old, "
            "put micromamba or newer ones on PATH. If two packages conflict, give one its own environment in "
            "PACKAGES."
        )
    for environment, packages in versions().items():
        print(f"{environment}:", ", ".join(f"{name} {packages[name]}" for name in sorted(packages)))
