"""The commands and scripts that each released rules version accepts in the log.

A node stops at a log entry with a command that it does not know. A new read or write that claimed a released
version would therefore stop every older node during a rolling upgrade. commands.yaml records each version
once, when it is released:

    .venv/bin/python -m tests.released.commands
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path

import yaml

import super_node.server.assembly  # noqa: F401  # registers all commands
from super_node.commands import COMMANDS, INTERNAL, READ, WRITE
from super_node.machine.script_table import KNOWN
from super_node.runtime.rules import FIRST, NEWEST

FILE = Path(__file__).with_name("commands.yaml")


def claimed() -> dict[str, int]:
    """Return the version that each command and script claims. Reads count: MULTI and ONCE log them."""
    commands = [each for each in (*COMMANDS.values(), *INTERNAL.values()) if each.kind in (READ, WRITE)]
    scripts = {f"script {sha.decode()}": int(rules) for sha, (_, rules) in KNOWN.items()}
    return {each.name.decode(): int(each.rules) for each in commands} | scripts


def recorded() -> dict[int, list[str]]:
    """Return the names that each released version introduced."""
    return yaml.safe_load(FILE.read_text(encoding="utf-8"))


def problems(released: Mapping[int, list[str]], claims: Mapping[str, int]) -> Iterator[str]:
    """Describe each command whose claim contradicts a release."""
    introduced = {name: version for version, names in released.items() for name in names}
    for name, version in introduced.items():
        if claims.get(name) != version:
            yield f"{name} was released with rules version {version} and must keep it"
    for name, version in claims.items():
        if name not in introduced and version in released:
            yield (
                f"{name} claims rules version {version}, whose release does not know it and would stop: "
                f"give it `rules=` with a name for version {max(released) + 1} from runtime/rules.py"
            )


def main() -> None:
    """Record the versions that are not in the file yet."""
    claims = claimed()
    versions = {n: sorted(name for name in claims if claims[name] == n) for n in range(FIRST, NEWEST + 1)}
    FILE.write_text(yaml.safe_dump(versions | recorded()), encoding="utf-8")


if __name__ == "__main__":
    main()
