"""The example of docs/guides/approval.md."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from tests.cli.payouts.test_books import terminal
from tests.manual.example import Example, close_november, table_text, transfers
from tests.support.local_network import LocalNetwork

EXAMPLE = Example("guides/approval.md")
(TABLE,) = EXAMPLE.tables()
PAYMENTS = {row[0]: row[-1] for row in TABLE}


def test_in_the_browser(local: LocalNetwork) -> None:
    money, review, make, approve, download = EXAMPLE.labels()
    refusal, task = EXAMPLE.quotes()
    (total,) = EXAMPLE.amounts()
    close_november(local)
    tina = local.visitor("treasurer", user="tina")
    olaf = local.visitor("operator", user="olaf")
    EXAMPLE.commands()[0].check(local.run)

    page = tina.get(tina.get("/").links[money])
    page = tina.send(page.links[f"{review} November 2027"], make)
    assert refusal in page.text
    assert download not in page.text

    page = olaf.get(olaf.get("/").links[task])
    assert f"To 3 owners {total} EUR" in page.text
    for row in TABLE:
        assert table_text([row]) in page.text

    assert download in olaf.send(page, approve).text
    assert transfers(tina.send(page.url, download).body) == PAYMENTS


def test_on_the_command_line(local: LocalNetwork) -> None:
    turn_on, make, approve, export = EXAMPLE.commands()
    run = partial(local.cluster.command, config=local.config)
    turn_on.check(local.run)
    close_november(local)

    local.cluster.user = "tina"
    make.check(run)
    with terminal("y"):
        assert run(*approve.arguments).code == 1
    assert run(*export.arguments).code == 1

    local.cluster.user = "olaf"
    assert run(*approve.arguments).code == 1
    with terminal("y"):
        approve.check(run)
    export.check(run)
    assert transfers(Path(export.arguments[-1]).read_bytes()) == PAYMENTS
