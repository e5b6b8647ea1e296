"""Small helpers that produce Markdown. A page is a sequence of blocks: headings, paragraphs and tables."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import TypeAlias

Blocks: TypeAlias = Iterator[str]


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table, or "" if there are no rows."""
    cells = [[" ".join(cell.split()).replace("|", r"\|") for cell in row] for row in rows]
    lines = (f"| {' | '.join(row)} |" for row in (head, ["---"] * len(head), *cells))
    return "\n".join(lines) if cells else ""


def code(text: object) -> str:
    return f"`{text}`"


def code_block(text: str, language: str = "text") -> str:
    return f"```{language}\n{text}\n```"


def anchor(heading: str) -> str:
    """Return the anchor that GitHub gives a heading."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def link(heading: str, page: str = "") -> str:
    """Return a link to a heading, by default on the same page."""
    return f"[{heading}]({page}#{anchor(heading)})"


def escaped(text: str) -> str:
    """Escape plain text, such as a help text, so that Markdown shows it as is. Code spans stay."""
    return re.sub(r"(`[^`]*`)|[*<~]", lambda found: found[1] or f"\\{found[0]}", text)


def sentence(text: str) -> str:
    """End the text with a full stop."""
    text = text.strip()
    return text if not text or text.endswith(".") else f"{text}."


def listed(words: Sequence[str], last: str = "or") -> str:
    """Return "a, b or c"."""
    return f"{', '.join(words[:-1])} {last} {words[-1]}" if len(words) > 1 else "".join(words)
