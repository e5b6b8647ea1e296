"""An outage stays one outage across unmeasured time, and its downtime stays as it was measured."""

from __future__ import annotations

import json
import re

from hypothesis import given
from hypothesis import strategies as st

from super_node.ledger.measurement.interruptions import health_since, whole_outages
from super_node.runtime.rules import NEWEST, Rules
from tests.ledger.findings_support import check, judge
from tests.ledger.ledger_driver import Driver


def live(turns: str, rules: int = NEWEST) -> Driver:
    """Run a turn for each letter. At a space, the cluster stops for an hour."""
    book = Driver(rules=rules)
    book.take_office()
    check(book, "web")
    for letter in turns:
        if letter == " ":
            book.at_ms += 3_600_000
        else:
            judge(book, web=letter * 3)
    return book


@given(st.text("+r? ", max_size=20))
def test_only_uptime_divides_an_outage(turns: str) -> None:
    ledger, older = live(turns).ledger, live(turns, Rules.WHOLE_OUTAGES - 1).ledger
    follower = ledger.known("web")
    assert len(whole_outages(follower, ledger.timesheet_of(follower))) == len(re.findall("r[^+]*", turns))
    assert follower.timesheet == older.known("web").timesheet
    assert not older.known("web").interruptions


def test_the_pages_and_the_mail_agree_on_the_beginning() -> None:
    book = live("+rr ?r r")
    follower = book.ledger.known("web")
    (notice,) = (each for each in book.ledger.notices.kept if each.kind == "down")
    assert health_since(follower, book.ledger.timesheet_of(follower)) == notice.number
    listed = {each["id"]: each for each in json.loads(book.do("FLEET LIST", 0))["followers"]}
    assert listed["web"]["health_since"] == book.info("web")["health_since"] == notice.number
    assert len(book.info("web")["outages"]) == 3

    book.do("FLEET EXCUSE", "ours", notice.number, book.at_ms - 60_000, "our fault")
    assert health_since(follower, book.ledger.timesheet_of(follower)) > book.at_ms - 60_000
