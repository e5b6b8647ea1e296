"""Looks up time zones by name."""

from __future__ import annotations

from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

_OF_THIS_MACHINE = ("localtime", "posixrules")  # files beside the zones, which differ between machines


def zone_named(name: str) -> ZoneInfo:
    """Return the zone with this IANA name. Raises ValueError, which says what to type."""
    try:
        if name not in _OF_THIS_MACHINE:
            return ZoneInfo(name)
    except ZoneInfoNotFoundError, ValueError, OSError, TypeError:  # the name is used as a path and a module
        pass
    raise ValueError(f"unknown time zone {name!r}: give a name such as Europe/Berlin or UTC")
