"""Escapes what people have written, for use in a message."""

from __future__ import annotations

import re

_MARKUP = re.compile(r"[@<\[*~`|\\#&$]|\b_|:\w+:")
_CALL = re.compile(r"(?<![^\W_])@|@(?=everyone|here)|<(?=[!@#])")


def as_text(text: str) -> str:
    """Escape user text for a chat: wrap markup in a code span, and break mentions with a zero-width space.

    Apprise escapes neither for services that it treats as plain text, such as Mattermost."""
    if not _MARKUP.search(text):
        return text
    return "`" + _CALL.sub("\\g<0>\u200b", text.replace("`", "'")) + "`"
