"""Decodes a text file whose encoding is not declared.

Unicode can be recognized. The 8-bit encodings cannot: every byte is valid in nearly all of them. The three in
which Excel saves Western European text are accepted if all words look right, and the guess is reported.
"""

from __future__ import annotations

import codecs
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

    If no guess fits, the text has U+FFFD in place of the unknown characters.
    """
    text = decode_text(content)
    if "\ufffd" not in text or json.detect_encoding(content) != "utf-8" or _is_partly_utf_8(content):
        return text, ""
    old_mac = b"\r" in content and b"\n" not in content
    for encoding in sorted(_GUESSES, key=lambda name: not (old_mac and name == "mac_roman")):
        guess = codecs.decode(content, encoding, "replace").removesuffix("\x1a")
        if not any(_MISREAD.search(word) for word in set(guess.split()) if not word.isascii()):
            return guess, _GUESSES[encoding]
    return text, ""


def _is_partly_utf_8(content: bytes) -> bool:
    """Whether the file has an accented letter or a replacement character in UTF-8."""
    return re.search(rb"[\xc3-\xc5][\x80-\xbf]|\xef\xbf\xbd", content) is not None
