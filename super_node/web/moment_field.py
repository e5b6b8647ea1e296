"""A field for a local time, which a link can fill with the exact moment of an outage or a change."""

from __future__ import annotations

from datetime import datetime
from typing import Any

from flask import request
from markupsafe import Markup
from wtforms import DateTimeLocalField

from super_node.operations.own_maintenance import local_ms
from super_node.web.visit import visit

_LATEST_MS = 10**14  # a datetime can hold it


class MomentField(DateTimeLocalField):
    """It shows minutes. A filled moment stays exact unless the user edits it, also when clocks go back."""

    _filled_ms = 0

    def fill(self, at_ms: int) -> None:
        """Show a moment; 0 for none."""
        self._filled_ms = at_ms
        self.data = _local_minute(at_ms)

    def process_formdata(self, valuelist: list[Any]) -> None:
        self._filled_ms = request.form.get(f"{self.name}_ms", 0, int)
        super().process_formdata(valuelist)

    def at_ms(self) -> int:
        """Return the moment, or 0 if the field is empty. Raises BeginError."""
        if self.data is None:
            return 0
        if self.data == _local_minute(self._filled_ms):
            return self._filled_ms
        return local_ms(self.data, visit.zone)

    def __call__(self, **attributes: Any) -> Markup:
        exact = Markup('<input type="hidden" name="{}_ms" value="{}">').format(self.name, self._filled_ms)
        return super().__call__(**attributes) + exact


def _local_minute(at_ms: int) -> datetime | None:
    if not 0 < at_ms < _LATEST_MS:
        return None
    return datetime.fromtimestamp(at_ms // 60_000 * 60, visit.zone).replace(tzinfo=None)
