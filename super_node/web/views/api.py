"""/api/v1: what the client port's commands answer, as JSON. docs and schema: openapi.json."""

from __future__ import annotations

from datetime import UTC, datetime
from functools import partial
from urllib.parse import parse_qsl

from flask import request

from super_node.commands import RefusedError
from super_node.database.report import DAY, midnight
from super_node.ledger.arguments import follower_id
from super_node.ledger.enrollment.followers import FollowerState
from super_node.ledger_client.pages import claims_command, followers_command, intervals_command
from super_node.web import history
from super_node.web.files import OPENAPI
from super_node.web.owners import OWNERS
from super_node.web.pages import JSON, MAX_NUMBER, Page, json_page, number, refusal
from super_node.web.routes import ANY_USER, PUBLIC, WHOLE_FLEET, Needs, Routes
from super_node.web.service_data import (
    CHANGES,
    read_fleet_audit,
    read_follower_audit,
    read_service,
    read_tenure,
)
from super_node.web.views.dashboard import ONE_FOLLOWER, OWN_FLEET
from super_node.web.visit import visit

MAX_ROWS = 1000  # rows on a page

pages = Routes("api", dashboard=True)


@pages.get("/api/v1/openapi.json", PUBLIC)
def description() -> Page:
    return OPENAPI


@pages.get("/api/v1/me", ANY_USER)
def me() -> Page:
    user = visit.user
    whole_fleet = WHOLE_FLEET.denial(user, {}) is None
    shown = {"user": user.name, "owner": user.owner or None, "whole_fleet": whole_fleet}
    return json_page(shown | {"all_owners": whole_fleet and OWNERS.denial(user, {}) is None})


@pages.get("/api/v1/fleet", OWN_FLEET)
def fleet() -> Page:
    return visit.site.fleet.answer(
        _given(), visit.user.owner, with_names=OWNERS.denial(visit.user, {}) is None
    )


@pages.get("/api/v1/overview", WHOLE_FLEET)
def overview() -> Page:
    return visit.site.overview.answer(number(_given(), "since", 0))


@pages.get("/api/v1/problems", WHOLE_FLEET)
def problems() -> Page:
    return json_page({"problems": [each.to_json() for each in visit.site.problems()]})


@pages.get("/api/v1/members", WHOLE_FLEET)
def members() -> Page:
    visit.read("~VERSION")  # proves that this node knows the latest members
    return json_page({"members": visit.site.overview.members()})


@pages.get("/api/v1/followers", WHOLE_FLEET)
def followers() -> Page:
    query = _given()
    state = FollowerState(query["state"]) if "state" in query else None
    if state not in (None, *FollowerState):
        raise RefusedError("ERR state must be active, banned or left")
    cursor = number(query, "cursor", 0)
    return _as_is(visit.read(*followers_command(cursor, _count(), state)))


@pages.get("/api/v1/<any(intervals, claims):kind>", WHOLE_FLEET)
def newest(kind: str) -> Page:
    before = number(_given(), "before", MAX_NUMBER)
    if kind == "intervals":
        return _as_is(visit.read(*intervals_command(before, _count())))
    return _as_is(visit.read(*claims_command(before, _count())))


@pages.get("/api/v1/followers/<path:follower>", ONE_FOLLOWER)
def one_follower(follower: str) -> Page:
    return json_page(read_service(follower))


@pages.get("/api/v1/records/<path:follower>", ONE_FOLLOWER)
def records(follower: str) -> Page:
    name = follower_id(follower.encode())
    return json_page(visit.site.history.read(partial(history.record, name, read_tenure(name))))


@pages.get("/api/v1/turns/<path:follower>", ONE_FOLLOWER)
def turns(follower: str) -> Page:
    name, before = follower_id(follower.encode()), number(_given(), "before", MAX_NUMBER)
    sites = visit.site.status().sites
    read = partial(history.turns, name, before, _count(), read_tenure(name), sites)
    return json_page(visit.site.history.read(read))


@pages.get("/api/v1/audit", Needs("FLEET AUDIT", owner=["FLEET AUDIT"]))
def audit() -> Page:
    query = _given()
    return json_page(read_fleet_audit(number(query, "before", 0), query.get("owner")))


@pages.get("/api/v1/audit/<path:follower>", CHANGES)
def follower_audit(follower: str) -> Page:
    return json_page(read_follower_audit(follower, number(_given(), "before", 0)))


@pages.get("/api/v1/rewards.<any(csv, xlsx):kind>", WHOLE_FLEET)
def rewards(kind: str) -> Page:
    given = _given()
    first, last = _days(given)
    if not first <= last < midnight(datetime.now(UTC)):
        return refusal("ERR from and to must be the first and last day (UTC), and both must have ended", 404)
    members, all_columns = _yes(given, "members", "yes"), _yes(given, "all_columns", "no")
    return visit.site.history.read(lambda it: history.rewards(it, first, last, members, all_columns, kind))


def _given() -> dict[str, str]:
    """Return the query's parameters. The last of several with one name counts."""
    try:
        return dict(
            parse_qsl(request.query_string.decode("latin-1"), keep_blank_values=True, max_num_fields=16)
        )
    except ValueError:
        raise RefusedError("ERR too many parameters") from None


def _count() -> int:
    return number(_given(), "count", 100, 1, MAX_ROWS)


def _as_is(text: str) -> Page:
    return Page(200, JSON, text.encode() + b"\n")


def _yes(given: dict[str, str], name: str, default: str) -> bool:
    text = given.get(name, default)
    if text not in ("yes", "no"):
        raise RefusedError(f"ERR {name} must be yes or no")
    return text == "yes"


def _days(given: dict[str, str]) -> tuple[datetime, datetime]:
    """The days from= and to= ; by default yesterday, and the first of its month."""
    last = _day(given, "to", midnight(datetime.now(UTC)) - DAY)
    return _day(given, "from", last.replace(day=1)), last


def _day(given: dict[str, str], name: str, default: datetime) -> datetime:
    text = given.get(name)
    try:
        return default if text is None else datetime.strptime(text, "%Y-%m-%d").replace(tzinfo=UTC)
    except ValueError:
        raise RefusedError(f"ERR {name} must be a date such as 2026-11-30") from None
