"""The commands and scripts that the latest release accepts in the log.

A node stops at a log entry with a command that it does not know. A new read or write that claimed the latest
release's rules version would therefore stop its nodes during a rolling upgrade. And a command that was ever
logged must stay, or old logs could not be replayed. commands.yaml is recorded at each release:

    .venv/bin/python -m tests.released.commands
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path

import yaml

import super_node.server.assembly  # noqa: F401  # registers all commands
from super_node.commands import COMMANDS, INTERNAL, READ, WRITE
from super_node.machine.script_table import KNOWN
from super_node.raft.application.replicated import DIGEST, ONCE
from super_node.raft.version import FIRST_RULES
from super_node.runtime.rules import NEWEST, OLDEST_RUNNING

FILE = Path(__file__).with_name("commands.yaml")


def claimed() -> dict[str, int]:
    """Return the version that each command and script claims. Reads count: MULTI and ONCE log them."""
    commands = [each for each in (*COMMANDS.values(), *INTERNAL.values()) if each.kind in (READ, WRITE)]
    scripts = {f"script {sha.decode()}": int(rules) for sha, (_, rules) in KNOWN.items()}
    of_the_raft = dict.fromkeys((ONCE.decode(), DIGEST.decode()), FIRST_RULES)
    return {each.name.decode(): int(each.rules) for each in commands} | scripts | of_the_raft


def recorded() -> dict[str, int]:
    """Return what claimed() returned in the latest release."""
    return yaml.safe_load(FILE.read_text(encoding="utf-8"))


def problems(released: Mapping[str, int], claims: Mapping[str, int]) -> Iterator[str]:
    """Describe each command whose claim contradicts the latest release."""
    for name, released_version in released.items():
        version = max(released_version, OLDEST_RUNNING)
        if claims.get(name, NEWEST + 1) > version:
            yield f"{name} was released, so it must stay available under rules version {version}"

    latest = max(OLDEST_RUNNING, *released.values())
    for name, version in claims.items():
        if name not in released and version <= latest:
            yield (
                f"{name} claims rules version {version}, whose release does not know it and would stop: "
                f"give it `rules=` with a name for version {latest + 1} from runtime/rules.py"
            )


def main() -> None:
    """Record today's commands."""
    FILE.write_text(yaml.safe_dump(claimed()), encoding="utf-8")


if __name__ == "__main__":
    main()
