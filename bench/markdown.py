"""The tables and figures of the page."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from statistics import median

from bench.figures import percentile


def ratios(ours: Sequence[float], theirs: Sequence[float]) -> list[float]:
    """Return the ratio within each round."""
    return [one / other for one, other in zip(ours, theirs, strict=True)]


def spread(values: Sequence[float]) -> str:
    """Return the median, with the quartiles of several values."""
    quartiles = f" ({percentile(values, 25):.2f}–{percentile(values, 75):.2f})"
    return f"**{median(values):.2f}**{quartiles * (len(values) > 1)}"


def number(value: float) -> str:
    """Return a value with about three digits."""
    return f"{value:,.{0 if value >= 100 else 1 if value >= 1 else 2}f}"


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table whose figures are aligned to the right."""
    rule = ["---", *["---:"] * (len(head) - 1)]
    return "\n".join(f"| {' | '.join(row)} |" for row in (head, rule, *rows))
