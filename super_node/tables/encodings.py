"""Decodes a text file whose encoding is not declared.

Unicode can be recognized. The 8-bit encodings cannot: every byte is valid in nearly all of them. The three in
which Excel saves Western European text are accepted if all words look right, and the guess is reported.

Czech, Turkish or Latvian text can consist of Western letters too: Dvořák reads as Dvoøák. `is_doubtful` finds
such letters in places where Western languages do not have them.
"""

from __future__ import annotations

import io
import json
import re

from super_node.settings import decode_text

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
_WORD = re.compile(rf"[{_LETTER}£¥©®ªº³¿¡»\xa0]{{1,40}}")
_VOWEL = "[aeiouyáéíóúýàèìòùâêîôûäëöüãõ]"
_CONSONANT = "[b-df-hj-np-tv-xzšžðþ]"
_POLISH_AS_MAC = re.compile(r"[øå]|[aeiouy]ü|dü\b")  # ż, Ś and ź of Windows-1250
_TELLING = re.compile("[àåæèêìñòøùãõûïœðþ]")
# These patterns match a word in lower case. Each comment has the letters of other code pages for the byte.
_NOT_WESTERN = re.compile(
    "|".join(
        (
            rf"(?<!b[iy])(?<={_VOWEL})ø(?!y)|ø[aouáéíýìù]|[bdkptvz]øi|(^|[bdkptvz])øe(?![dgn]?$)",  # ř
            "høe[bn]|[øè].*[áíýšž]|[áíýšž].*ø|[ýšž].*è",  # ř, č
            rf"è({_VOWEL}|k)|[aeáíý]è|oè.|[iuy]è(?!{_CONSONANT}+(e|$))(?<!suè)|^è(l|r[^i])|(on|el)è$",  # č
            "ì.|[bnt]ì(?<![ao]nì)|ù.|[cklnv]ù(?<!alù)",  # ě, ů
            rf"ò{_VOWEL}|(?!i){_VOWEL}ò|iò.|ñ(?!{_VOWEL})|(?<![aeou])ï|ï[ouáì]|naïa",  # ň, ń, ď
            rf"{_VOWEL}æ(?![lr])|æ[aeiow]|œ(?![iul])|(^|[aeiouy])œl",  # ć, ś
            "ê([bgkz]|c(?!h)|d(?!a$))(?<!pêg)|ê.*([kwy]|[crs]z)|([jwz].*|i|k.?)ê(?!n|s?$)",  # ę
            "[£¥©®³ªº»][a-zß-ÿ]|[a-zß-ÿ]¿|ó³|[a-zß-ÿ]{2}[aeiouã]º",  # Ł, Ą, Š, Ž, ł, Ş, ş, ż
            rf"({_VOWEL}{_CONSONANT}+|[cyz])õ(?!e)|õ(?!e).*[czáéíóö]",  # ő, unlike the Estonian õ
            "(?<!o)û(?!l|te|ch|re?$)|[jkz].*û|û.*s$|ã[^eos]|[cr]ã$(?<!orã)",  # ű, ū, ă
            "^ð|nð|eðel|ð[eo]v|oðl|ç.*[ðþý]",  # đ, š, ğ, ş, ı
            rf"(^|{_CONSONANT})ç{_CONSONANT}|[dglnrt]ë$|â.{{0,3}}[^aeno]s$|jâni[^a]|â.*[jk]",  # ē, ė, ā
            "(?<=[^aogn])î|[ae]í[ei]",  # ī, ķ
            "[a-z]¡|[b-z]ÿ|[a-z]\xa0($|[a-z]{1,2}$)|eiá|[rg]oá",  # the DOS code pages
            "^(?![àáåèéíóöø]$)[ß-ÿ]+$",  # another script
        )
    )
)
# Turkish ğ, ş and ı read as ð, þ and ý. Icelandic and Czech have these letters too, but spell differently.
_MAYBE_TURKISH = re.compile("[ðþý]")
_NOT_TURKISH = re.compile(
    "[áéíóúæšž]|son$|..ður$|ðri|([rg]|gu|ei|[lv]i|fri|sta)ð|^aðal|^þ(j|r|or)|(.[cs]k|[^aeiý]n)ý$|ch|ýkor|stýn"
)


def decode(content: bytes, encoding: str | None = None) -> tuple[str, str]:
    """Returns the text, and the name of its encoding if that is a guess.

    If no guess is convincing, the text has U+FFFD in place of the unknown characters.
    encoding: replaces the guess for a file that is not Unicode.
    """
    text = decode_text(content)
    if "\ufffd" not in text or json.detect_encoding(content) != "utf-8":
        return text, ""
    if encoding and "\ufffd".encode() not in content:
        return content.decode(encoding, "replace").removesuffix("\x1a"), ""
    if _is_partly_utf_8(content):
        return text, ""
    guesses = {name: content.decode(name, "replace").removesuffix("\x1a") for name in _GUESSES}
    fitting = [name for name, guess in guesses.items() if _looks_right(guess)]
    likely = "mac_roman" if b"\r" in content and b"\n" not in content else "cp1252"
    if likely not in fitting and len(fitting) != 1:
        return text, ""
    encoding = likely if likely in fitting else fitting[0]
    return guesses[encoding], _GUESSES[encoding]


def is_doubtful(text: str, guess: str) -> bool:
    """Whether text that was decoded by a guess is more likely in a code page of other Latin letters.

    A few unusual names do not outweigh many words that are spelled as Western languages do."""
    if guess == _GUESSES["mac_roman"] and "\r\n" in text and _POLISH_AS_MAC.search(text):
        return True
    lines = (line for line in io.StringIO(text, newline="") if not line.isascii())
    words = {word for line in lines for word in _WORD.findall(line.lower()) if not word.isascii()}
    foreign = {word for word in words if _NOT_WESTERN.search(word)}
    western = [word for word in words - foreign if _TELLING.search(word)]
    not_turkish = {word for word in words if _NOT_TURKISH.search(word)}
    turkish = [word for word in words - not_turkish if _MAYBE_TURKISH.search(word)]
    return 3 * len(foreign) > len(western) or len(turkish) > len(not_turkish)


def depends_on_guess(text: str) -> bool:
    """Whether text has a character that a wrong guess can produce."""
    return re.search(r"[^\0-\x7fäöéóÄÖÜÉÓ€]", text) is not None


def _looks_right(text: str) -> bool:
    return not any(_MISREAD.search(line) for line in io.StringIO(text, newline="") if not line.isascii())


def _is_partly_utf_8(content: bytes) -> bool:
    """Whether the file has an accented letter or a replacement character in UTF-8."""
    return re.search(rb"[\xc3-\xc5][\x80-\xbf]|\xef\xbf\xbd", content) is not None
