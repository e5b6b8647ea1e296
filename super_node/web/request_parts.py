"""What the pages that make and decide requests share."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import msgspec
import wtforms

from super_node.commands import RefusedError
from super_node.ledger import arguments
from super_node.operations.requests import Probe
from super_node.web.forms import sentence
from super_node.web.visit import visit

STORED_PROBES = 5  # from each end of an outage


def one_line(max_bytes: int, *, required: bool = False) -> dict[str, Any]:
    """Return the options of a field whose text the ledger stores as one line."""

    def validate(_form: wtforms.Form, field: wtforms.Field) -> None:
        if len(field.data.encode()) > max_bytes:
            raise wtforms.ValidationError("This text is too long: shorten it.")
        try:
            arguments.line(field.data.encode(), "this text", max_bytes)
        except RefusedError as error:
            raise wtforms.ValidationError(sentence(error)) from None

    return {
        "filters": [lambda text: " ".join((text or "").split())],
        "validators": [*[wtforms.validators.DataRequired()] * required, validate],
        "render_kw": {"maxlength": max_bytes},
    }


def evidence(follower: str, begins_at: int, until: int, kept: Sequence[Probe]) -> list[Probe]:
    """Return the ledger's probes of an outage, and more from MongoDB if it is available. Oldest first."""
    stored: list[Probe] = []
    with suppress(RefusedError):
        found = visit.site.history.read(lambda it: it.probes(follower, begins_at, until, STORED_PROBES))
        stored = msgspec.convert(found, list[Probe])
    by_time = {each.opened_at: each for each in (*stored, *kept)}
    return [by_time[at] for at in sorted(by_time)]
