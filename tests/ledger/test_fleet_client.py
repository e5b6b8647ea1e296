"""The typed client's commands about the fleet reach their handlers, and it decodes the replies."""

from __future__ import annotations

from typing import Any

import hiredis
import pytest

from super_node.clients.resp import encode_reply
from super_node.commands import Error
from super_node.ledger.enrollment.followers import FollowerRow, FollowerState
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.requests import RequestState
from super_node.ledger.measurement.uptime_replies import PushState
from super_node.ledger.views.follower_replies import FollowerInfo
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.follower import set_command
from super_node.runtime.rules import FIRST, NEWEST, Rules
from tests.ledger.findings_support import check, judge
from tests.ledger.ledger_driver import Driver


class WireAsker:
    """Passes each reply of a ledger through the protocol."""

    def __init__(self, book: Driver, protocol: int) -> None:
        self._book = book
        self._protocol = protocol

    def ask(self, *command: str) -> Any:
        reply = self._book.do(*command)
        assert not isinstance(reply, Error), reply
        reader = hiredis.Reader(encoding="utf-8")
        reader.feed(encode_reply(reply, self._protocol))
        return reader.gets()


@pytest.fixture(params=[2, 3])
def client(book: Driver, request: pytest.FixtureRequest) -> LedgerClient:
    return LedgerClient(WireAsker(book, request.param))


@pytest.mark.parametrize("book", range(FIRST, NEWEST + 1), indirect=True)
def test_a_turn_is_read_under_every_rules_version(book: Driver, client: LedgerClient) -> None:
    assert client.interval.current() is None
    assert client.follower.join("a", "1.0").interval == 1
    assert client.follower.report("a", book.open(), "data").interval == 2
    book.close()
    client.follower.leave("a")

    info = client.follower.info("a")
    assert info.state is FollowerState.LEFT
    assert (info.health is not None) == (book.rules >= Rules.UPTIME)
    assert info.outcomes[0].outcome == client.pages.follower("a").history[0].outcome == "hit"
    assert client.follower.list_all(state=FollowerState.LEFT) == ["a"]
    assert client.pages.followers(0, 10).followers[0].balance == info.balance
    assert client.interval.show(1) == client.interval.current()
    assert client.pages.intervals(2, 10).intervals[0].hit == 1
    assert client.pages.claims(1, 10).claims == []


def test_follower_info_has_every_field_of_the_row() -> None:
    assert set(FollowerRow.__struct_fields__) <= set(FollowerInfo.__struct_fields__)


def test_every_detail_of_an_owner_is_listed_and_audited(client: LedgerClient) -> None:
    details = {field: f"the {field}" for field in OwnerField}
    details |= {OwnerField.EMAIL: "a@x.test", OwnerField.ACCOUNT: "b@x.test", OwnerField.COUNTRY: "DE"}
    client.owner.set("ann", {})
    client.owner.set("ann", details)

    (owner,) = client.owner.list_all()
    assert {field: field.of(owner) for field in OwnerField} == details
    (page,) = client.fleet.audit_pages("ann")
    assert {entry.action for entry in page.entries} > {field.action for field in OwnerField}
    assert not client.owner.unsettled("ann").obstacle


def test_settings_windows_and_pushes(client: LedgerClient) -> None:
    url = "https://a.test/"
    assert client.fleet.lease("run", 1000) == 0
    client.fleet.apply("run", set_command("a", enroll=True, group="g", check=[url, "JSON", "$.a", "==", "1"]))
    client.fleet.announce("w", "+1h", 60, "why", group="g", weekly="UTC")
    client.follower.push("a", token_hash="a" * 64, every_s=30)
    client.pages.push("a" * 64)

    info = client.follower.info("a")
    (listed,) = client.fleet.list_all()
    assert listed.urls == [url]
    assert listed.check == info.check
    assert client.fleet.windows()[0].next == info.windows[0].begins_at
    assert info.push is not None
    assert info.push.state is PushState.ON_TIME


def test_requests_are_made_and_decided(book: Driver, client: LedgerClient) -> None:
    check(book, "a")
    client.owner.set("ann", {})
    client.follower.set("a", owner="ann")
    judge(book, a="55+")
    (outage,) = client.follower.outages("a")
    assert [finding.failed for finding in outage.probes[0].seen] == [True, True, False]

    client.request.dispute("d", "a", outage.begins_at, outage.until, "note")
    client.request.account("c", "ann", "ann@x.test", "")
    client.request.url("u", "a", "https://new.test/")
    assert len(client.request.list_all(is_open=True, owner="ann")) == 3
    client.request.accept("d")
    client.request.reject("c", "no")
    client.request.withdraw("u")
    states = [request.state for request in client.request.list_all(is_open=False)]
    assert states == [RequestState.WITHDRAWN, RequestState.REJECTED, RequestState.ACCEPTED]
