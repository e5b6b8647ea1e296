"""Statistics of measured values."""

from __future__ import annotations

import math
from collections.abc import Sequence


def percentile(values: Sequence[float], percent: float) -> float:
    """The least of the values that so many per cent of them do not exceed; NaN if there is none."""
    return sorted(values)[max(0, math.ceil(len(values) * percent / 100) - 1)] if values else math.nan


def rounded(value: float) -> float:
    """Four digits, or a whole number: what is worth recording."""
    return round(value) if value >= 1000 else float(f"{value:.4g}")
