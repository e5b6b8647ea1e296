"""Remembers in a cookie which warnings about a payout a user has accepted, so that the next step asks only
about new ones. Without the cookie, as for a payout from a cron job, the user is asked about all of them."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable

from flask import request
from werkzeug import Response

from super_node.operations.payouts.concern import Concern, ConcernCode
from super_node.web.sessions import cookie_options
from super_node.web.visit import visit

_KEPT = 100  # warnings; a cookie holds 4 KB
_KEPT_S = 30 * 86_400
# Each further download could pay the same money again.
_ASKED_EACH_TIME = (ConcernCode.ALREADY_PAID, ConcernCode.IMPORTED, ConcernCode.FILE)


def acknowledge(response: Response, payout: str, concerns: Iterable[Concern]) -> None:
    """Remember that the user has continued in spite of these concerns."""
    accepted = unacknowledged(payout, concerns)
    hashes = [_hash(payout, concern) for concern in accepted if concern.code not in _ASKED_EACH_TIME]
    if hashes:
        value = ".".join([*_acknowledged(), *hashes][-_KEPT:])
        response.set_cookie(value=value, max_age=_KEPT_S, **cookie_options(visit, "acknowledged"))


def unacknowledged(payout: str, concerns: Iterable[Concern]) -> list[Concern]:
    """Return the concerns that require the user's consent, and do not have it yet."""
    accepted = set(_acknowledged())
    return [
        concern for concern in concerns if concern.needs_consent and _hash(payout, concern) not in accepted
    ]


def _acknowledged() -> list[str]:
    return request.cookies.get(cookie_options(visit, "acknowledged")["key"], "").split(".")


def _hash(payout: str, concern: Concern) -> str:
    identity = repr((visit.user.name, payout, concern.text, list(concern.owners)))
    return hashlib.sha256(identity.encode()).hexdigest()[:16]
