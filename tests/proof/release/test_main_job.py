"""A new installation goes from a sheet to a payment file, although its leader is killed on the way."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
import yaml

from tests.proof.release.environment import Environment, built
from tests.support.cluster import ROOT
from tests.support.ports import absent_mongodb, free_client_port, free_port
from tests.support.services import service
from tests.support.waiting import eventually
from tests.support.zones import ZONE, offset_with_midnight, write_zone

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

FIRST_ZONE = "Test/Late"  # its day outlasts the test
FIRST_DAY_S = 3600
LAST_S = 20  # from the change to ZONE, after the first reward, until midnight
ANN, BOB, EVE = "DE02120300000000202051", "DE02500105170137075030", "DE02100500000054540402"
SHEET = f"""name,url,owner,account,weight
heavy,{{up}},Ann,{ANN},2
light,{{up}},Bob,{BOB},1
dead,{{down}},Eve,{EVE},5
"""
SETTINGS = {
    "checks": {"networks": ["127.0.0.1"]},
    "rewards": {"interval_ms": 2000},
    "payouts": {
        "period": "day",
        "timezone": FIRST_ZONE,
        "currency": "EUR",
        "pool": 150,
        "steps": {"50%": 1},
        "payer_name": "Community Network",
        "payer_iban": "DE89370400440532013000",
    },
}
Program = tuple[str, ...]


def wheel(new: Environment) -> Program:
    new.install(built("*.whl"))
    assert new.says("super-node", "--version").endswith(", compiled\n")
    return ("super-node",)


def git_url(new: Environment) -> Program:
    """Install the last commit. The wheel already covers the compiler."""
    new.variables["CC"] = "false"
    new.install("--no-cache-dir", f"git+{ROOT.as_uri()}")
    return ("super-node",)


def requirements(new: Environment) -> Program:
    new.install("--requirement", str(ROOT / "requirements.txt"))
    return ("python", str(ROOT / "super_node.py"))


def transfers(path: Path) -> dict[str | None, str | None]:
    """Return the amount for each IBAN of a SEPA file."""
    return {
        each.findtext("{*}CdtrAcct//{*}IBAN"): each.findtext(".//{*}InstdAmt")
        for each in ElementTree.parse(path).iterfind(".//{*}CdtTrfTxInf")
    }


@pytest.mark.parametrize("install", [wheel, git_url, requirements])
def test_from_a_sheet_to_a_payment_file(tmp_path: Path, install: Callable[[Environment], Program]) -> None:
    new = Environment(tmp_path)
    program = install(new)

    def ask(command: str, *words: str) -> Any:
        return json.loads(new.says(*program, command, "--json", *words))

    def closed_periods() -> list[str]:
        return [each["period"] for each in ask("payouts")["unpaid_periods"] if each["state"] == "closed"]

    port = free_client_port()
    hosts = ",".join(f"127.0.0.{n}:{port}" for n in (1, 2, 3))
    new.says(*program, "init", "--hosts", hosts, "--database", absent_mongodb())
    for config in new.folder.rglob("config.yaml"):
        config.write_text(yaml.safe_dump(yaml.safe_load(config.read_text()) | SETTINGS))
    zones = tmp_path / "zones"
    new.variables["PYTHONTZPATH"] = str(zones)
    first_midnight_s = int(time.time()) + FIRST_DAY_S
    first_offset_s = offset_with_midnight(first_midnight_s)
    write_zone(zones / FIRST_ZONE, first_offset_s)

    with service() as working, ExitStack() as running:
        nodes = {
            n: running.enter_context(new.started(f"machine-{n}", *program, "--id", str(n))) for n in (1, 2, 3)
        }
        eventually(lambda: ask("status"), "a healthy cluster")
        sheet = SHEET.format(up=working.url(), down=f"http://127.0.0.1:{free_port()}")
        (new.folder / "fleet.csv").write_text(sheet)
        new.says(*program, "fleet", "apply", "fleet.csv")
        eventually(lambda: ask("cli", "REWARD", "BALANCE", "light"), "a reward")

        midnight_s = int(time.time()) + LAST_S
        write_zone(zones / ZONE, first_offset_s + first_midnight_s - midnight_s)  # it has the same date
        new.says(*program, "settings", "set", "payouts.timezone", ZONE, "--yes")
        nodes[eventually(lambda: ask("status"), "a leader")["leader"]].kill()
        time.sleep(max(0, midnight_s - time.time()))
        (period,) = eventually(closed_periods, "a closed period")
        payout = ("payout", "first", "--period", period, "--pool", "150")
        new.says(*program, *payout, "--sepa", "first.xml")
        new.says(*program, *payout, "--sepa", "again.xml")

    assert transfers(new.folder / "first.xml") == {ANN: "100.00", BOB: "50.00"}
    assert (new.folder / "again.xml").read_bytes() == (new.folder / "first.xml").read_bytes()
