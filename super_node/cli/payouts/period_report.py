"""`super-node rewards --period`: each follower's time and points in a pay period, from the ledger."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from fractions import Fraction
from typing import Any

from super_node.cli.output import failed, print_json, print_table, progress_bar
from super_node.cli.payouts.settlement import Bar
from super_node.cli.payouts.spreadsheet import SpreadsheetError, write_xlsx
from super_node.cli.streams import print_csv
from super_node.database.documents import to_date
from super_node.database.report import to_csv
from super_node.ledger.measurement.uptime import Totals
from super_node.ledger.money.payments import Share
from super_node.operations.payouts.periods import find_period
from super_node.operations.payouts.runs import RETRY_S, warn_if_empty, with_advice
from super_node.pay.plan import thresholds
from super_node.pay.reading import frozen_plan, list_payouts, read_shares
from super_node.remote.cluster import ClusterError, connect
from super_node.settings import Settings

_HEAD = ("follower", "owners", "weight", *Totals().shown(), "points")


def run(settings: Settings, options: argparse.Namespace) -> int:
    """Print a line for each follower. Return 0, or 1 if the cluster cannot say."""
    warn_if_empty(options.config, settings)
    try:
        with connect(settings, RETRY_S) as cluster, progress_bar() as (stage, advance):
            period = find_period(
                cluster, options.period, lambda: stage("waiting for the period to close", None)
            )
            shares = read_shares(cluster, period.name, Bar(stage, advance).of("reading the period"))
            paid = list_payouts(cluster, period.payout) if period.payout else []
        steps = thresholds(frozen_plan(paid[0]) if paid else settings.payouts)
        by_follower: dict[str, list[Share]] = {}
        for share in shares:
            by_follower.setdefault(share.follower, []).append(share)
        lines = [_line(name, by_follower[name], steps) for name in sorted(by_follower)]
        rows = [[*(line | {"owners": " ".join(line["owners"])}).values()] for line in lines]
        caption = period.span() + (", so far" if period.state == "running" else "")
        if options.xlsx is not None:
            write_xlsx(options.xlsx, "rewards", _HEAD, rows, [("period", period.name), ("time", caption)])
    except ClusterError as error:
        return failed("rewards", with_advice(error))
    except SpreadsheetError as error:
        return failed("rewards", error)
    if options.json:
        span = {"since": to_date(period.begins_at), "until": to_date(period.until), "timezone": period.zone}
        print_json({"period": period.name, **span, "state": period.state, "followers": lines})
    elif options.csv:
        print_csv(to_csv(_HEAD, rows))
    else:
        head = ("follower", "owners", "weight", "uptime", "unmeasured", "points")
        print_table(
            head, map(_shown, lines), right=head[2:], title=f"rewards of {period.name}", caption=caption
        )
    return 0


def _line(follower: str, shares: Sequence[Share], steps: Sequence[Fraction]) -> dict[str, Any]:
    """Return the fields of _HEAD. The weight is its average over the time enrolled."""
    times = [sum(getattr(each, name) for each in shares) for name in Totals.__struct_fields__[:4]]
    up, down, maintenance, unmeasured = times
    return {
        "follower": follower,
        "owners": [each.owner for each in reversed(shares) if each.owner],
        "weight": round(sum(each.weight_ms for each in shares) / (sum(times) or 1), 2),
        **Totals(up, down, maintenance, unmeasured).shown(steps=steps),
        "points": sum(each.points for each in shares),
    }


def _shown(line: dict[str, Any]) -> tuple[str | int, ...]:
    uptime = "–" if line["uptime_percent"] is None else f"{line['uptime_percent']:.2f}%"
    unmeasured = f"{line['unmeasured_percent']:.2f}%" if line["unmeasured_percent"] else ""
    weight = f"{line['weight']:,.2f}".removesuffix(".00")
    return line["follower"], ", ".join(line["owners"]), weight, uptime, unmeasured, line["points"]
