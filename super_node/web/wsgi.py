"""Turns a request of the node's HTTP server into the WSGI environment that Flask reads.

web/app.py dispatches the request itself, so WSGI middleware has no effect.
"""

from __future__ import annotations

import io
import re
import string
import sys
from typing import Any
from urllib.parse import quote, unquote

from werkzeug.routing import BaseConverter

from super_node.web.pages import HttpRequest

_KEPT = re.compile("%(?=2[5Ff])")


class PathSegment(BaseConverter):
    """A variable in a path. It may contain %2F, as the name of a payout or an owner can."""

    def to_python(self, value: str) -> str:
        return unquote(value)


class Rest(PathSegment):
    """The rest of a path, which may be empty."""

    regex, part_isolating, weight = "(?s:.*)", False, 200


def decoded_path(path: str) -> str:
    """Decode a path, except for the slashes and percent signs that Segment decodes."""
    return unquote(_KEPT.sub("%25", path), "latin-1")


def environ_of(request: HttpRequest, root: str, path: str) -> dict[str, Any]:
    """Return the WSGI environment. root: the path of web.url. path: the decoded path below it."""
    body, headers = request.body or b"", request.headers
    return {
        **{
            f"HTTP_{name.upper().replace('-', '_')}": value
            for name, value in headers.items()
            if "_" not in name and name not in ("transfer-encoding", "host", "upgrade")
        },
        "REQUEST_METHOD": request.method,
        "SCRIPT_NAME": root,
        "PATH_INFO": path,
        "QUERY_STRING": quote(request.target.partition("?")[2], string.punctuation, "latin-1"),  # as ASCII
        "CONTENT_TYPE": headers.get("content-type", ""),
        "CONTENT_LENGTH": str(len(body)),
        "REMOTE_ADDR": request.address,
        "SERVER_NAME": "node.invalid",  # no link may be built from the request's Host
        "SERVER_PORT": "80",
        "SERVER_PROTOCOL": "HTTP/1.1",
        "wsgi.version": (1, 0),
        "wsgi.url_scheme": "https" if request.secure else "http",
        "wsgi.input": io.BytesIO(body),
        "wsgi.errors": sys.stderr,
        "wsgi.multithread": True,
        "wsgi.multiprocess": False,
        "wsgi.run_once": False,
    }
