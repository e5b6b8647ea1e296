"""The files that the pages load: scripts, styles and the network's logo."""

from __future__ import annotations

import hashlib
import logging
from pathlib import Path

from super_node.raft.settings.files import read_limited
from super_node.web.pages import JSON, Page

MAX_LOGO_BYTES = 1 << 20
_IMAGES = {
    ".svg": "image/svg+xml",
    ".png": "image/png",
    ".jpg": "image/jpeg",
    ".jpeg": "image/jpeg",
    ".webp": "image/webp",
}
_KINDS = {".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", **_IMAGES}
_NO_SCRIPTS = ("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; sandbox")
_HERE = Path(__file__).parent

log = logging.getLogger(__name__)


def tagged(kind: str, body: bytes, *headers: tuple[str, str]) -> Page:
    """Return a page that the browser keeps, and revalidates each time."""
    tag = f'"{hashlib.sha256(body).hexdigest()[:16]}"'
    return Page(200, kind, body, (("ETag", tag), ("Cache-Control", "no-cache"), *headers))


def read_logo(name: str | None) -> Page | None:
    """Return the file of web.logo. A missing picture does not keep a node from starting."""
    if name is None:
        return None
    try:
        return tagged(
            _IMAGES[Path(name).suffix.lower()], read_limited(Path(name), MAX_LOGO_BYTES), _NO_SCRIPTS
        )
    except KeyError:
        log.warning("web.logo: %s is not shown: its name must end in one of %s", name, ", ".join(_IMAGES))
    except OSError as error:
        log.warning("web.logo: %s is not shown: %s", name, error.strerror or error)
    return None


OPENAPI = tagged(JSON, (_HERE / "openapi.json").read_bytes())
STATIC = {each.name: tagged(_KINDS[each.suffix], each.read_bytes()) for each in (_HERE / "static").iterdir()}
