"""Runs a node through a year under an injected clock, and compares it with a simple model.

One year has MongoDB. The other has only the node's own backups, and people who act on its mail.
Then two runs of a week compare the cost of the fleet with that of ten times the fleet.
docs/operating/capacity.md has the method. The exit code is 1 if there are violations.
"""

from __future__ import annotations

import argparse
import shutil
import signal
import sys
import tempfile
from datetime import date
from pathlib import Path

from rich.console import Console
from rich.progress import Progress

from super_node.cli.output import print_json, print_table
from super_node.demo.mongodb import MONGOD, find_program
from tests.proof.year.figures import BOOKS, HISTORY, PAGES
from tests.proof.year.node import RunError
from tests.proof.year.run import MailRun, MongoRun, Report, Run, cost_ratios, days_of, live

VARIANTS = {"mongodb": MongoRun, "mail": MailRun}


def main() -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    given, reports = _arguments(), {}
    out = Path(tempfile.mkdtemp(prefix="super-node-year-"))
    try:
        for name, kind in VARIANTS.items():
            if given.months and given.only in (None, name):
                fleets = {f"year with {name}": given.services}
                reports |= _live(out, kind, fleets, days_of(given.months), given.seed)
        if given.times > 1:
            fleets = {"week": given.services, "large week": given.times * given.services}
            reports |= _live(out, MongoRun, fleets, days_of(1, first_day=27), given.seed)
    except RunError as error:
        print(f"{error}\nThe files are in {out}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        shutil.rmtree(out)
        return 130
    ratios = cost_ratios(reports["week"], reports["large week"]) if given.times > 1 else {}
    violations = [f"{name}: {each}" for name, report in reports.items() for each in report.violations]
    violations += (
        f"{given.times} times the fleet takes {ratio:.2f} times the {what}"
        for what, ratio in ratios.items()
        if ratio > given.times
    )
    if given.json:
        print_json({"runs": reports, "ratios": ratios, "violations": violations})
    else:
        for name, report in reports.items():
            _print_report(name, report)
        if ratios:
            print(f"{given.times} times the fleet:", ", ".join(f"{k} × {v:.1f}" for k, v in ratios.items()))
        print("\n".join(["VIOLATIONS:", *violations] if violations else ["no violations"]))
    if violations:
        print(f"The files are in {out}", file=sys.stderr)
        return 1
    shutil.rmtree(out)
    return 0


def _live(
    out: Path, kind: type[Run], fleets: dict[str, int], days: list[date], seed: int
) -> dict[str, Report]:
    console = Console(file=sys.stderr)  # the run redirects sys.stderr for each command
    with Progress(console=console, transient=True, disable=not console.is_terminal) as bar:
        title = " and ".join(fleets)
        task = bar.add_task(title, total=len(days))

        def show(day: date) -> None:
            bar.update(task, completed=days.index(day), description=f"{title}: {day}")

        runs = (
            kind(out / name.replace(" ", "-"), services, days, seed, incidents=name.startswith("year"))
            for name, services in fleets.items()
        )
        return dict(zip(fleets, live(*runs, on_day=show), strict=True))


def _print_report(name: str, report: Report) -> None:
    head = (
        "month",
        "memory",
        "log cache",
        "disk",
        "backup",
        "books",
        "history",
        "MongoDB",
        "restart",
        *PAGES,
    )
    rows = []
    for it in report.months:
        sizes = it.memory, it.log_cache, it.disk, it.backup, it.size(BOOKS), it.size(HISTORY), it.mongodb
        times = (f"{1000 * each:,.0f}" for each in (it.restart_s, *it.pages_s.values()))
        rows.append([it.name, *(f"{each / 1e6:.1f}" if each else "-" for each in sizes), *times])
    title = f"{name}: {report.services:,} services, {report.days} days in {report.took_s:.0f} s"
    print_table(head, rows, right=head[1:], title=f"{title}; sizes in MB, restart and pages in ms of CPU")
    print("CPU for a day:", ", ".join(f"{what} {each:.2f} s" for what, each in report.cpu_s.items()))
    print(", ".join(f"{what}: {count:,}" for what, count in report.done.items()), end="\n\n")


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.proof.year", description=__doc__)
    parser.add_argument("--months", type=int, default=12, help="at least 2, or 0 for only the weeks (12)")
    parser.add_argument("--services", type=int, default=300, help="at least 12 (300)")
    parser.add_argument("--times", type=int, default=10, help="the larger fleet; 1 skips both weeks (10)")
    parser.add_argument("--seed", type=int, default=1, help="decides the outages and the changes (1)")
    parser.add_argument("--json", action="store_true", help="print JSON, with each part of the state")
    parser.add_argument("--only", choices=VARIANTS, help="run one of the years; mail skips both weeks")
    given = parser.parse_args()
    if given.only == "mail":
        given.times = 1
    if given.services < 12 or not (given.months >= 2 or (given.months == 0 and given.times > 1)):
        parser.error("give at least 12 services, and at least 2 months or else --months 0 with both weeks")
    if given.only != "mail" and find_program(MONGOD) is None:
        parser.error("mongod is not installed")
    return given


if __name__ == "__main__":
    sys.exit(main())
