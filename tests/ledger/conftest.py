"""Fixtures of the ledger's tests."""

from __future__ import annotations

import pytest

from super_node.ledger import outbox
from super_node.runtime.rules import NEWEST
from tests.ledger.ledger_driver import Driver

outbox.ENTRIES_A_DICT = 4  # so that few entries need several


@pytest.fixture
def book(request: pytest.FixtureRequest) -> Driver:
    """A ledger whose first leader has set the policy; no members, nobody joined. See under_rules."""
    driver = Driver(rules=getattr(request, "param", NEWEST))
    driver.take_office()
    return driver
