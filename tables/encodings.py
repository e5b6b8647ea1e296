"""Decodes a text file whose encoding is not declared.

Unicode can be recognized. The 8-bit encodings cannot: every byte is valid in nearly all of them. The three in
which Excel saves Western European text are accepted if all words look right, and the guess is reported.
"""

from __future__ import annotations

import io
import json
import re

from settings import decode_text

SAVE_AS_UTF_8 = 'save the file as "CSV UTF-8" or as xlsx'

# Excel's "CSV", "CSV (Macintosh)" and "CSV (MS-DOS)".
_GUESSES = {"cp1252": "Windows-1252", "mac_roman": "Mac Roman", "cp850": "DOS 850"}
_SMALL, _CAPITAL = "ß-öø-ÿœšž", "À-ÖØ-ÞŒŠŽ"
_ACCENTED = _SMALL + _CAPITAL
_LETTER = f"A-Za-z{_ACCENTED}"
_SIGNS = "€£¥§©®™°ºª²³µ·×«»„“”‘…•¡¿"
_MISREAD = re.compile(
    rf"[^\0-\x7f{_ACCENTED}{_SIGNS}\xa0’´–—]"
    rf"|[{_ACCENTED}]{{4}}|(?<![{_LETTER}])[{_ACCENTED}]{{2,}}(?![{_LETTER}])"  # another script
    rf"|[a-z{_SMALL}][{_CAPITAL}]|[{_CAPITAL}](?<=[A-Z].)[a-z{_SMALL}]"  # a capital inside a word
    rf"|[{_LETTER}][{_SIGNS}]+[{_LETTER}]|[£¥§©°²³µ][{_ACCENTED}]|[ÂÃ][^\0-\x7f]|[a-z][³§£¥]"
    r"|(?<![A-Z])[A-Z][a-z]*[šž][bcdfghjqrsxz]"  # Mac Roman's ö, read as Windows-1252
)


def decode(content: bytes) -> tuple[str, str]:
    """Returns the text, and the name of its encoding if that is a guess.

    If no guess is convincing, the text has U+FFFD in place of the unknown characters.
    """
    text = decode_text(content)
    if "\ufffd" not in text or json.detect_encoding(content) != "utf-8" or _is_partly_utf_8(content):
        return text, ""
    guesses = {name: content.decode(name, "replace").removesuffix("\x1a") for name in _GUESSES}
    fitting = [name for name, guess in guesses.items() if _looks_right(guess)]
    likely = "mac_roman" if b"\r" in content and b"\n" not in content else "cp1252"
    if likely not in fitting and len(fitting) != 1:
        return text, ""
    encoding = likely if likely in fitting else fitting[0]
    return guesses[encoding], _GUESSES[encoding]


def _looks_right(text: str) -> bool:
    return not any(_MISREAD.search(line) for line in io.StringIO(text, newline="") if not line.isascii())


def _is_partly_utf_8(content: bytes) -> bool:
    """Whether the file has an accented letter or a replacement character in UTF-8."""
    return re.search(rb"[\xc3-\xc5][\x80-\xbf]|\xef\xbf\xbd", content) is not None
