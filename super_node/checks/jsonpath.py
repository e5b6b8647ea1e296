"""JSONPath (RFC 9535), for the options JSON and FRESH."""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from jsonpath_rfc9535 import JSONPathQuery


@lru_cache(maxsize=1000)
def compile_path(text: str) -> JSONPathQuery:
    """Return the compiled path. The leading `$` or `$.` is optional. Raises ValueError."""
    import jsonpath_rfc9535  # here, so that a node loads it only when a check has a path

    root = "" if text.startswith("$") else "$" if text.startswith((".", "[")) else "$."
    try:
        return jsonpath_rfc9535.compile(root + text)
    except jsonpath_rfc9535.JSONPathError as error:
        # The library calls a stray character, such as the hyphen of $.block-height, an "internal error".
        reason = str(error.args[0]).replace("internal error", "unexpected character")
    except RecursionError:
        reason = "it is nested too deeply"
    except ValueError, OverflowError:
        reason = "it has an invalid number or escape sequence"
    raise ValueError(f"invalid JSONPath: {reason}; write it like $.result.items[0]['block-height']")
