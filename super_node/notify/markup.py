"""Escapes what people have written, for use in a message."""

from __future__ import annotations

import re

_MARKUP = re.compile(r"[@<\[*~`|\\#&$]|\b_|:\w+:")
_CODE_SPAN = re.compile(r"`([^`]*)`")
_COMMAND = re.compile(r"(sudo|mv|super-node|super_node\.py) ")
_CALL = re.compile(r"(?<![^\W_])@|@(?=everyone|here)|<(?=[!@#])")


def as_text(text: str) -> str:
    """Escape user text for a chat: wrap markup in a code span, and break mentions with a zero-width space.

    Apprise escapes neither for services that it treats as plain text, such as Mattermost."""
    if not _MARKUP.search(text):
        return text
    return "`" + _CALL.sub("\\g<0>\u200b", text.replace("`", "'")) + "`"


def without_escapes(text: str) -> str:
    """Undo `as_text` for a mail, which has no markup. The code span of a command stays."""

    def unwrapped(span: re.Match[str]) -> str:
        is_escape = _MARKUP.search(span[1]) and not _COMMAND.match(span[1])
        return span[1] if is_escape else span[0]

    return _CODE_SPAN.sub(unwrapped, text).replace("\u200b", "")
