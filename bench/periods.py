"""Closes and pays a period of a fleet of probed services, at two sizes."""

from __future__ import annotations

import json
import math
import os
import subprocess
import time
from dataclasses import replace
from functools import partial
from typing import Any
from unittest import mock

from bench import timed_node
from bench.checks import served
from bench.figures import rounded
from bench.repeats import repeated
from bench.run import Run
from bench.servers import HOST, Nodes, cluster, until
from super_node.ledger.measurement.intervals import MAX_TURNS
from super_node.remote.link import Link, fields
from tests.proof.year.world import iban
from tests.support.zones import ZONE, zone_with_midnight

SERVICES_AN_OWNER = 2.5
_POOL = 500_000
_SETUP_S = 15  # to start the nodes and enroll the fleet


def close_and_pay(run: Run) -> dict[str, Any]:
    """Return the figures of a quarter of the fleet, and of the whole. Another build gets only the whole."""
    count = run.amounts.services
    small = repeated(replace(run, against=()), partial(_measure, count=count // 4))
    return {"sizes": [small, repeated(run, partial(_measure, count=count))]}


def _measure(run: Run, count: int) -> dict[str, Any]:
    directory, turn_every = run.directory / str(count), math.ceil(count / MAX_TURNS)
    interval_s = max(3.0, run.amounts.checks_interval_s * count / turn_every / MAX_TURNS)
    midnight = round(time.time() + _SETUP_S + interval_s * (turn_every + 2))
    settings = {
        "rewards": {"interval_ms": round(1000 * interval_s), "turn_every": turn_every},
        "checks": {"networks": [HOST]},
        "payouts": {"period": "day", "timezone": ZONE, "currency": "EUR", "pool": _POOL}
        | {"min_measured_percent": 1, "payer_name": "Payer", "payer_iban": iban(0)},
    }
    with (
        mock.patch.dict(os.environ, zone_with_midnight(directory, midnight)),
        served() as http,
        cluster(directory, timed_node.command(run.program), **settings) as nodes,
        Link((HOST, nodes.server().port), 30) as link,
    ):
        run.tell(f"{count:,} services: measuring until the period ends", 0, 2)
        enroll(link, count, http.url)
        time.sleep(max(0, midnight - time.time()))
        ended, number = time.monotonic(), fields(link.ask("INTERVAL", "CURRENT"))["interval"]
        run.tell(f"{count:,} services: closing and paying", 1, 2)
        period = until(lambda: _closed_period(link), "a closed period", 60 + interval_s * turn_every, 0.05)
        closed_at, shown = time.time(), [fields(link.ask("INTERVAL", "SHOW", str(number)))]
        while not isinstance(more := link.ask("INTERVAL", "SHOW", str(int(number) + len(shown))), Exception):
            shown.append(fields(more))
        last_turn = max(int(each.get("closed_at") or 0) for each in shown) / 1000
        began = time.monotonic()
        paid, pay_s = _payout(
            run, nodes, "--period", period, "--pool", str(_POOL), "--sepa", str(directory / "sepa.xml")
        )
        statements_s = _payout(run, nodes, "--statements", str(directory / "statements"))[1]
        steps = [step for n in nodes.ids for step in timed_node.steps_in(nodes.log_of(n))]
    phases = {"before": (0.0, ended), "closing": (ended, began), "paying": (began, math.inf)}
    return {
        "services": count,
        "paid": sum(float(each["amount"]) > 0 for each in paid["services"]),
        "owners": len(paid["owners"]),
        "close_s": rounded(closed_at - last_turn),
        "pay_s": rounded(pay_s),
        "statements_s": rounded(statements_s),
        **{
            f"{phase}_{unit}": max(
                (getattr(each, unit) for each in steps if first <= each.at < last), default=timed_node.LONG_MS
            )
            for phase, (first, last) in phases.items()
            for unit in ("clock_ms", "cpu_ms")
        },
    }


def enroll(link: Link, count: int, url: str) -> None:
    """Enroll services that have owners, and a check of this URL."""
    owners = math.ceil(count / SERVICES_AN_OWNER)
    commands = [["OWNER", "SET", f"owner-{n}", "ACCOUNT", iban(n + 1)] for n in range(owners)]
    commands += [
        ["FOLLOWER", "SET", f"web-{n}", "ENROLL", "OWNER", f"owner-{n % owners}", "CHECK", url]
        for n in range(count)
    ]
    for begin in range(0, len(commands), 200):
        for answer in link.ask_all(commands[begin : begin + 200]):
            if isinstance(answer, Exception):
                raise answer


def _closed_period(link: Link) -> str:
    oldest = json.loads(link.ask("PERIOD", "LIST"))["periods"][-1]
    return str(oldest["period"]) if oldest["state"] == "closed" else ""


def _payout(run: Run, nodes: Nodes, *options: str) -> tuple[Any, float]:
    """Return what `payout --json` prints, and how long the command takes."""
    command = [*run.program, "payout", "bench", "--json", "--config", str(nodes.config), *options]
    began = time.monotonic()
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(done.stderr)
    seconds = time.monotonic() - began
    return json.loads(done.stdout), seconds
