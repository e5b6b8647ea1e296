"""Escapes what people have written, for use in a message."""

from __future__ import annotations

import re

_MARKUP = re.compile(r"[@<\[*~`|\\#&$]|\b_|:\w+:")
_CALL = re.compile(r"(?<![^\W_])@|@(?=everyone|here)|<(?=[!@#])")


def as_text(text: str) -> str:
    """What people wrote, safe in a chat: markup stands in a code span, and a space without width breaks each
    mention. apprise escapes neither for a service that it takes for plain text, such as Mattermost."""
    if not _MARKUP.search(text):
        return text
    return "`" + _CALL.sub("\\g<0>\u200b", text.replace("`", "'")) + "`"
