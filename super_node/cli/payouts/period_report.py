"""`super-node rewards --period`: each follower's time and points in a pay period, from the ledger."""

from __future__ import annotations

import argparse
from decimal import Decimal
from typing import Any

from super_node.cli.output import failed, print_json, print_table, step_bar
from super_node.cli.payouts.common import RETRY_S, warn_if_empty, with_advice
from super_node.cli.payouts.spreadsheet import SpreadsheetError, write_xlsx
from super_node.cli.streams import print_csv
from super_node.database.documents import to_date
from super_node.database.report import to_csv
from super_node.ledger.money.periods import PeriodState
from super_node.operations.payouts.periods import REPORT_HEAD, report_period
from super_node.pay.period_text import period_span
from super_node.remote.cluster import ClusterError, connect
from super_node.settings import Settings


def run(settings: Settings, options: argparse.Namespace) -> int:
    """Print a line for each follower. Return 0, or 1 if the report fails."""
    warn_if_empty(options.config, settings)
    try:
        with connect(settings, RETRY_S) as cluster, step_bar() as progress:
            period, lines = report_period(cluster, settings.payouts, options.period, progress)
        rows = [[*(line | {"owners": " ".join(line["owners"])}).values()] for line in lines]
        caption = period_span(period)
        if period.state == PeriodState.RUNNING:
            caption += ", so far"
        if options.xlsx is not None:
            write_xlsx(
                options.xlsx, "rewards", REPORT_HEAD, rows, [("period", period.name), ("time", caption)]
            )
    except ClusterError as error:
        return failed("rewards", with_advice(error))
    except SpreadsheetError as error:
        return failed("rewards", error)
    if options.json:
        span = {"since": to_date(period.begins_at), "until": to_date(period.until), "timezone": period.zone}
        print_json({"period": period.name, **span, "state": period.state, "followers": lines})
    elif options.csv:
        print_csv(to_csv(REPORT_HEAD, rows))
    else:
        head = ("follower", "owners", "weight", "uptime", "unmeasured", "points")
        print_table(
            head, map(_shown, lines), right=head[2:], title=f"rewards of {period.name}", caption=caption
        )
    return 0


def _shown(line: dict[str, Any]) -> tuple[str | int, ...]:
    uptime = "–" if line["uptime_percent"] is None else f"{line['uptime_percent']:.2f}%"
    unmeasured = f"{line['unmeasured_percent']:.2f}%" if line["unmeasured_percent"] else ""
    weight = f"{Decimal(line['weight']):,.2f}".removesuffix(".00")
    return line["follower"], ", ".join(line["owners"]), weight, uptime, unmeasured, line["points"]
