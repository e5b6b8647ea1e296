"""The same text as editors, shells and web pages save it."""

from __future__ import annotations

from collections.abc import Callable

SAVED: dict[str, Callable[[str], bytes]] = {
    "Notepad": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "PowerShell": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "UTF-16 without a mark": lambda text: text.encode("utf-16-be"),
    "Windows-1252": lambda text: text.encode("cp1252"),
    "CR": lambda text: text.replace("\n", "\r").encode(),
    "DOS": lambda text: text.encode() + b"\x1a",
    "joined files": lambda text: text.replace("\n\n", "\n\ufeff").encode("utf-8-sig"),
    "tabs": lambda text: text.replace("  ", "\t").replace("\n", "\t\n").encode(),
    "no-break spaces": lambda text: text.replace(" ", "\u00a0").encode(),
}
