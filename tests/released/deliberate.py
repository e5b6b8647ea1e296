"""Reads deliberate.txt, which lists the deliberate breaks of the latest release's documented behavior."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

FILE = Path(__file__).with_name("deliberate.txt")


def listed_breaks() -> list[str]:
    """Return the TEXT of each line `TEXT # reason`."""
    lines = [line.partition(" # ") for line in FILE.read_text(encoding="utf-8").splitlines()]
    return [text.strip() for text, _, reason in lines if reason.strip() and not text.startswith("#")]


def problems(prefix: str, differences: Sequence[str], listed: Sequence[str]) -> list[str]:
    """Return the differences that are not listed, and the listed breaks that no longer occur.

    prefix: names the check, such as "surface/". It precedes each difference, and begins the check's lines."""
    texts = [text for text in listed if text.startswith(prefix)]
    found = [prefix + difference for difference in differences]

    unlisted = [difference for difference in found if not any(text in difference for text in texts)]
    stale = [text for text in texts if not any(text in difference for difference in found)]
    return unlisted + [f"{text}: no longer occurs, so remove it from {FILE.name}" for text in stale]
