"""The example of docs/guides/pay.md."""

from __future__ import annotations

import csv
from decimal import Decimal

from tests.manual.example import NOVEMBER, Example, close_november
from tests.support.local_network import LocalNetwork


def test_the_arithmetic_gives_the_payout_and_the_statement(local: LocalNetwork) -> None:
    example = Example("guides/pay.md")
    close_november(local)
    payout = local.run("payout", "November", "--period", NOVEMBER, "--json").json
    earned = {owner["name"]: owner["amount"] for owner in payout["owners"]}
    pool = sum(Decimal(amount) for amount in earned.values())

    (table,) = example.tables()
    sheet = csv.DictReader(example.blocks("csv")[0].splitlines())
    assert [row[:3] for row in table] == [[row["owner"], row["name"], row["weight"]] for row in sheet]

    all_units = sum(Decimal(row[4]) for row in table)
    price = pool / all_units
    for owner, _service, weight, uptime, units, pay in table:
        assert Decimal(units) == Decimal(weight) * Decimal(uptime.removesuffix("%")) / 100
        assert pay == f"{Decimal(units) * price} EUR" == f"{earned[owner]} EUR"

    assert example.amounts() == [f"{pool:,}", f"{pool:,}", str(price), str(price), earned["Bob Keller"]]
    assert f"÷ {all_units} = {price} EUR" in example.prose
    assert f"{Decimal(earned['Bob Keller']) / price} × {price} EUR" in example.prose

    link, section = example.labels()
    figure, reason, calculation = example.quotes()
    bob = local.visitor(owner="bob-keller")
    page = bob.get("/")
    assert figure in page.text

    statement = bob.get(page.links[link]).text
    assert reason in statement
    assert calculation in statement.partition(section)[2]
