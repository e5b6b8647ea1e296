"""Turns the times that people type into the arguments of FLEET EXCUSE and FLEET ANNOUNCE."""

from __future__ import annotations

import argparse
import re
from datetime import UTC, datetime, time, timedelta
from zoneinfo import ZoneInfo

from super_node.commands import RefusedError
from super_node.ledger import times
from super_node.ledger.settings import TIMEZONE
from super_node.ledger.state import Context
from super_node.operations.fleet.roster import RETRY_S
from super_node.operations.settings import read_if_possible
from super_node.raft.settings import ConfigError
from super_node.remote.cluster import connect
from super_node.remote.link import client_settings
from super_node.runtime.rules import NEWEST
from super_node.runtime.zones import zone_named

EXAMPLES = "'2027-01-31 02:00', 2027-01-31T02:00Z, now"
_WEEKDAYS = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_WEEKDAY = re.compile(r"([a-z]{3,9}),? +([01]?\d|2[0-3]):([0-5]\d)")


def add_timezone(parser: argparse.ArgumentParser) -> None:
    """Add --timezone ZONE: options.timezone is a ZoneInfo or None."""
    text = "the time zone for times without one, such as Europe/Berlin (default: payouts.timezone, if set)"
    parser.add_argument("--timezone", type=_zone, metavar="ZONE", help=text)


def zone_for(options: argparse.Namespace, *typed: str, is_needed: bool = False) -> ZoneInfo | None:
    """Return --timezone. If it is missing although these times need it, return payouts.timezone if that is
    set: its default, UTC, says nothing about the user's clock. Raises ClusterError and ConfigError."""
    zone: ZoneInfo | None = options.timezone
    if zone or not (is_needed or any(map(_lacks_zone, typed))):
        return zone

    with connect(client_settings(options.config), RETRY_S) as cluster:
        for setting in read_if_possible(cluster).settings:
            if setting.key == TIMEZONE and isinstance(setting.value, str):
                return zone_named(setting.value)
    return None


def _lacks_zone(typed: str) -> bool:
    parsed = _date(typed.strip()) or _next_weekday(typed.strip(), datetime.now(UTC))
    return parsed is not None and parsed.tzinfo is None


def _zone(name: str) -> ZoneInfo:
    try:
        return zone_named(name)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def moment(option: str, typed: str, zone: ZoneInfo | None, now: datetime) -> str:
    """Return a date or a weekday as Unix milliseconds, and "2h ago" as "-2h". The ledger reads the rest.
    Raises ConfigError."""
    text = typed.strip()
    if text.lower().endswith(" ago"):
        return "-" + text[:-4].strip()
    found = _date(text) or _next_weekday(text, now.astimezone(zone))
    if found is None:
        return text
    if found.tzinfo is None:
        if zone is None:
            raise ConfigError(
                option, f"{typed!r} has no time zone: add --timezone, such as --timezone UTC", "fleet"
            )
        if found.replace(tzinfo=zone).utcoffset() != found.replace(tzinfo=zone, fold=1).utcoffset():
            problem = f"{typed!r} is skipped or repeated in {zone}: add a UTC offset, as in 02:30+01:00"
            raise ConfigError(option, problem, "fleet")
        found = found.replace(tzinfo=zone)
    return str(round(found.timestamp() * 1000))


def resolved(option: str, argument: str, now: datetime) -> int:
    """Return a result of `moment` in Unix milliseconds, as the ledger reads it. Raises ConfigError."""
    try:
        return times.moment(argument.encode(), Context(0, 0, round(1000 * now.timestamp()), NEWEST))
    except RefusedError as error:
        raise ConfigError(option, str(error).removeprefix("ERR "), "fleet") from None


def start_of(options: argparse.Namespace) -> int:
    """Return the option --from in Unix milliseconds, or 0. Raises ClusterError and ConfigError."""
    if not options.begin:
        return 0
    zone = zone_for(options, options.begin)
    now = datetime.now(UTC)
    return resolved("--from", moment("--from", options.begin, zone, now), now)


def _date(text: str) -> datetime | None:
    try:
        return (
            datetime.fromisoformat(re.sub(r"(?i) ?(utc|z)$", "Z", text))
            if re.match(r"\d{4}-", text)
            else None
        )
    except ValueError:
        return None


def _next_weekday(text: str, now: datetime) -> datetime | None:
    """Return the next local time that text such as "sun 04:00" names, without a zone."""
    found = _WEEKDAY.fullmatch(text.lower())
    days = [number for number, name in enumerate(_WEEKDAYS) if found and name.startswith(found[1])]
    if not found or not days:
        return None
    day = now.date() + timedelta(days=(days[0] - now.weekday()) % 7)
    local = datetime.combine(day, time(int(found[2]), int(found[3])))
    return local if local > now.replace(tzinfo=None) else local + timedelta(weeks=1)
