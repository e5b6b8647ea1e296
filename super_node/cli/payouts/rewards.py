"""`super-node rewards`: reports each follower's turns and points from the daily totals in MongoDB."""

from __future__ import annotations

import argparse
import contextlib
import re
import sys
from datetime import UTC, datetime, timedelta

from super_node.cli.options import add_csv, add_json, add_no_members, add_xlsx
from super_node.cli.output import ended_by_sigterm, failed, print_json, print_table, progress_bar
from super_node.cli.payouts import period_report
from super_node.cli.payouts.spreadsheet import SpreadsheetError, check_target, write_xlsx
from super_node.cli.streams import print_csv
from super_node.database.report import (
    BY_TIME,
    DAY,
    UNTIMED_NOTE,
    DisabledError,
    FollowerReport,
    Records,
    ReportError,
    lines_as_csv,
    midnight,
    notes,
    total,
)
from super_node.raft.cli.options import add_config
from super_node.raft.settings import ConfigError
from super_node.raft.text.quantities import parse_whole
from super_node.remote.link import client_settings
from super_node.remote.reports import ask_nearest
from super_node.runtime.threads import DaemonThreads
from super_node.settings import DEMO_CLUSTER, Settings


def since(text: str) -> datetime:
    """An argparse type: 24h, 7d, 4w or 2026-11-01 as the midnight (UTC) with which that day begins."""
    try:
        # An age needs a unit. 1m is refused, because it would be typed for a month.
        is_age = re.search(r"(?i)[a-z]", text) and not re.fullmatch(r"(?i)[^a-z]*m\s*", text)
        if is_age and (seconds := parse_whole(text, "s")):
            return midnight(datetime.now(UTC) - timedelta(seconds=seconds))
        begin = datetime.strptime(text.strip(), "%Y-%m-%d").replace(tzinfo=UTC)
    except ValueError, OverflowError:
        begin = datetime.max.replace(tzinfo=UTC)
    if begin > datetime.now(UTC):
        raise argparse.ArgumentTypeError(
            f"must be a past date or an age, such as 2026-11-01, 24h or 30d, not {text!r}"
        )
    return begin


def last_day(text: str) -> datetime:
    """An argparse type: as `since`, but a date may also be today or later, and then means today."""
    with contextlib.suppress(ValueError):
        return min(
            datetime.strptime(text.strip(), "%Y-%m-%d").replace(tzinfo=UTC), midnight(datetime.now(UTC))
        )
    return since(text)


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node rewards`."""
    parser.description = "Report each service's turns, points and uptime, from the history in MongoDB."
    add_config(parser)
    add_json(parser)
    add_csv(parser)
    add_xlsx(parser)
    add_no_members(parser)
    parser.add_argument(
        "--all-columns",
        action="store_true",
        help="with --csv, add the counted times and the unmeasured share",
    )
    parser.add_argument(
        "--since",
        type=since,
        metavar="TIME",
        help="start of the report: an age such as 24h, 7d or 4w, or a date such as 2026-11-01; rounded down "
        "to midnight UTC (default: 24h, or the day of --until)",
    )
    parser.add_argument(
        "--until",
        type=last_day,
        metavar="TIME",
        help="last day of the report, in UTC, written as for --since (default: today)",
    )
    parser.add_argument(
        "--period",
        metavar="PERIOD",
        help="instead, report a pay period as `payout` sees it, which needs no MongoDB: such as 2026-12, "
        "2026-W52, 2026-12-24, `current` or `previous`",
    )


def run(options: argparse.Namespace) -> int:
    """Print a line for each follower. Return 0, 1 if the source cannot say, or 2 for options that contradict
    each other. Raises ConfigError."""
    settings, begin = client_settings(options.config), options.since or options.until or since("24h")
    end = (options.until or midnight(datetime.now(UTC))) + DAY
    if end <= begin or (options.period is not None and (options.since or options.until)):
        failed("rewards", "give either --period, or a --since that is not later than --until")
        return 2
    if options.period is not None:
        return period_report.run(settings, options)
    records = open_records(settings, "rewards")
    try:
        if options.xlsx is not None:
            check_target(options.xlsx, "rewards")
        with ended_by_sigterm(), progress_bar() as (stage, advance):
            stage("reading MongoDB", None)
            until, found, warnings = records.report(begin, end, members=not options.no_members)
            until, lines = until and min(until, end), []
            for line in found:
                lines.append(line)
                advance(1)
            together = total(lines)
            period = "MongoDB has no data yet"
            if until is not None:
                period = f"{begin:%Y-%m-%d} to {until:%Y-%m-%d %H:%M:%S} UTC"
            if options.xlsx is not None:
                stage(f"writing {options.xlsx}", None)
                write_xlsx(
                    options.xlsx, "rewards", FollowerReport._fields, lines, notes(period, together, warnings)
                )
    except DisabledError as error:
        return failed("rewards", f"{error}. `rewards --period current` works without it")
    except (ReportError, SpreadsheetError) as error:
        return failed("rewards", error)
    finally:
        DaemonThreads().submit(records.close)  # ending MongoDB's sessions takes a round trip
    for warning in warnings:
        print(f"rewards: warning: {warning}", file=sys.stderr)
    if options.json:
        followers = [{**line._asdict(), "points": line.points} for line in lines]
        print_json({"since": begin, "until": until, "followers": followers})
    elif options.csv:
        print_csv(lines_as_csv(lines, all_columns=options.all_columns))
        if not options.all_columns and (together.unmeasured_s or together.uptime_basis != BY_TIME):
            print(
                "rewards: some time is unmeasured or from before the upgrade: see --all-columns",
                file=sys.stderr,
            )
    else:
        rows = map(_shown, (*lines, together))
        print_table(_COLUMNS, rows, right=_COLUMNS[1:], title="rewards", caption=period)
        if together.uptime_basis != BY_TIME:
            print(f"* {UNTIMED_NOTE}")
    return 0


def open_records(settings: Settings, command: str) -> Records:
    """Return a reader of the database of the cluster that runs at the configured addresses."""
    cluster_name, cluster_id, is_enabled = _which_cluster(settings)
    database = settings.database
    if cluster_name == DEMO_CLUSTER != settings.cluster.name:
        database = database.of_demo()
        print(
            f"{command}: the demo is running on these ports: reading its database {database.name}",
            file=sys.stderr,
        )
    return Records(database, cluster_name, lambda: cluster_id, lambda: is_enabled)


def _which_cluster(settings: Settings) -> tuple[str, str, bool]:
    """Return its name, its id and database.enabled, from the nearest node or else from config.yaml."""
    with contextlib.suppress(ConfigError):  # no login here: MongoDB alone is enough
        if info := ask_nearest(settings.cluster.nodes, settings.security):
            return info["cluster_name"], info.get("cluster_id", ""), info.get("database_state") != "disabled"
    return settings.cluster.name, "", settings.database.enabled


_COLUMNS = (
    *("follower", "turns", "answered", "missed", "excused", "banned", "uptime", "unmeasured"),
    *("before", "points", "claimed", "balance"),
)


def _shown(line: FollowerReport) -> tuple[str | int, ...]:
    uptime = "–" if line.uptime_percent is None else f"{line.uptime_percent:.2f}%"
    if line.uptime_percent is not None and line.uptime_basis != BY_TIME:
        uptime = f"*{uptime}"
    unmeasured = f"{line.unmeasured_percent:.2f}%" if line.unmeasured_percent else ""
    turns = (line.turns, line.answered, line.missed, line.excused)
    sums = (line.opening, line.points, line.claimed, line.closing)
    return line.follower, *turns, str(timedelta(seconds=line.banned_s)), uptime, unmeasured, *sums
