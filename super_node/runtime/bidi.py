"""Keeps a user's text from reordering the sentence around it (Unicode's bidirectional algorithm, UAX #9).

An override such as U+202E reverses the rest of a line. A Hebrew or Arabic name draws the following amount to
its other side. Both functions take finished text, so they are applied once, where the text is sent.
"""

from __future__ import annotations

import re

_CONTROLS = "\u061c\u200f\u202a-\u202e\u2066-\u2069"
_RIGHT_TO_LEFT = "\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefc\U00010800-\U00010fff\U0001e800-\U0001efff"
_FIRST_STRONG_ISOLATE = "\u2068"
_POP_ISOLATE = "\u2069"
_ASCII = bytes(range(128))

_CONTROL = re.compile(f"[{_CONTROLS}]")
_AFFECTED = re.compile(f"[{_CONTROLS}{_RIGHT_TO_LEFT}]")
# Words with the spaces and punctuation between them. A number ends the phrase, because it may be an amount.
_PHRASE = re.compile(f"[{_RIGHT_TO_LEFT}]+(?:[- .,!?'\u200c\u200d]{{1,3}}[{_RIGHT_TO_LEFT}]+)*")
# A tag, or an element whose content is not markup or has a direction of its own.
_MARKUP = re.compile(
    r"(<(textarea|title|option|style|svg)\b.*?</\2>|<[^>]* dir=[^>]*>[^<]*|<[^>]*>)", re.DOTALL
)


def isolated(text: str, opening: str = _FIRST_STRONG_ISOLATE, closing: str = _POP_ISOLATE) -> str:
    """Return plain text without directional controls, and with each right-to-left phrase isolated."""
    if text.isascii():
        return text
    return _PHRASE.sub(lambda phrase: f"{opening}{phrase[0]}{closing}", _CONTROL.sub("", text))


def isolated_html(page: str) -> str:
    """Isolate the text of a page whose users' text is escaped. The values of its forms stay as they are.

    An element with a `dir` attribute isolates its text by itself: use that for a user's whole paragraph."""
    # Nearly all of a page is ASCII. Deleting that is much faster than searching it.
    non_ascii = page.encode(errors="ignore").translate(None, _ASCII).decode()
    if not _AFFECTED.search(non_ascii):
        return page

    pieces = []
    position = 0
    for markup in _MARKUP.finditer(page):
        pieces.append(isolated(page[position : markup.start()], "<bdi>", "</bdi>"))
        pieces.append(isolated(markup[0]) if markup[2] in ("title", "svg") else markup[0])
        position = markup.end()
    pieces.append(isolated(page[position:], "<bdi>", "</bdi>"))
    return "".join(pieces)
