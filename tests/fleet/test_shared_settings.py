"""Which shared settings the members' files and `settings set` change, and which they leave alone."""

from __future__ import annotations

import json
from typing import Any

import msgspec
import pytest

from super_node.commands import Error
from super_node.fleet.calendar import due_plan
from super_node.fleet.cluster_keys import with_cluster_keys
from super_node.fleet.shared_settings import calendar_of, confirmed_differences, due_update, settings_file
from super_node.ledger.projection import next_batch
from super_node.machine.machine import Machine
from super_node.operations import settings as shared
from super_node.operations.plans import find_plan, set_plan
from super_node.pay.plan import file_of
from super_node.raft.settings import ConfigError
from super_node.runtime.asking import cluster_error
from super_node.runtime.rules import NEWEST, Rules
from super_node.settings import Settings, settings_from
from super_node.settings.shared import typed_value
from tests.ledger.ledger_driver import Driver

PLAN = {"currency": "EUR", "pool": 1000}
WEEKLY = PLAN | {"period": "week", "timezone": "Europe/Berlin", "approval": True, "payer_name": "Fleet"}
MAIL = "mailtos://user:hunter2@example.org"
IBAN, OTHER_IBAN = "DE89370400440532013000", "NL91ABNA0417164300"


class Members(Driver):
    """A ledger, and what its leader proposes when members start."""

    def __init__(self, rules: int = NEWEST) -> None:
        super().__init__(rules=rules)
        self.identities = {f"node-{n}": "first" for n in "123"}
        self.is_restored = False
        self.lag = 1  # the commands that follow a SETTINGS SET before the leader reacts to it
        self._since_set: int | None = None
        self.take_office(*self.identities)

    def start(self, nodes: str, **tree: Any) -> None:
        names, settings = [f"node-{n}" for n in nodes], settings_from(tree)
        if self.rules < Rules.SHARED_SETTINGS:
            self.ok(*due_plan(self.ledger.periods, settings.payouts, self.at_ms))
            for name in names:
                self.ok("~PLAN", name, msgspec.json.encode(file_of(settings.payouts)))
            return
        files = {name: settings_file(settings, self.identities[name]) for name in names}
        update = due_update(self.ledger, files, self.identities, self.at_ms, is_restored=self.is_restored)
        calendar = calendar_of(self.ledger, update.values if update else {})
        if periods := due_plan(self.ledger.periods, calendar, self.at_ms, afresh=self.ledger.is_unused):
            self.ok(*periods)
        if update:
            self.ok("~SETTINGS", msgspec.json.encode(update))
        assert due_update(self.ledger, files, self.identities, self.at_ms) is None

    def ask(self, *words: str) -> Any:
        if self._since_set == self.lag:
            self._since_set = None
            self.start("")
        if words[:2] == ("SETTINGS", "SET") and self._since_set is None:
            self._since_set = 0
        elif self._since_set is not None:
            self._since_set += 1
        reply = self.do(*words)
        if isinstance(reply, Error):
            raise cluster_error(reply)
        return reply

    def set(self, key: str, text: str) -> list[str]:
        warnings = shared.change(self, key, typed_value(key, text)).warnings
        self.start("")
        return warnings

    def plan(self, period: str | None = None, **keys: Any) -> list[str]:
        return set_plan(self, {"payouts": PLAN | keys}, "plan.yaml", period).warnings

    @property
    def values(self) -> dict[str, Any]:
        return {each.key: each.value for each in shared.show(self)[0]}

    @property
    def following(self) -> str:
        return find_plan(self, None).coming[0]


@pytest.fixture
def members() -> Members:
    members = Members()
    members.start("123", payouts=WEEKLY)
    return members


@pytest.mark.parametrize(
    ("key", "value"), [("minimum", "5"), ("approval", False), ("timezone", "UTC"), ("payer_name", None)]
)
def test_a_majority_changes_or_removes_one_key_and_no_other(members: Members, key: str, value: Any) -> None:
    members.set("payouts.pool", "3000")
    before = members.values
    members.start("1", payouts=WEEKLY | {key: value})
    assert members.values == before
    assert members.json("SETTINGS SHOW")["differing"] == [{"member": "node-1", "keys": [f"payouts.{key}"]}]
    members.start("2", payouts=WEEKLY | {key: value})
    assert members.values == before | {f"payouts.{key}": value}
    assert find_plan(members, None).plan.pool == "3000.00"


def test_a_set_value_outlasts_restarts_and_other_spellings_until_the_files_change(members: Members) -> None:
    members.set("payouts.pool", "3,000 EUR")
    members.start("123", payouts=WEEKLY | {"pool": "1000.00", "currency": "eur", "decimals": 2})
    sources = {each.key: (each.value, each.source) for each in shared.show(members)[0]}
    assert [sources[f"payouts.{key}"] for key in ("pool", "period", "cap")] == [
        ("3000", "settings set"),
        ("week", "config.yaml"),
        (None, "default"),
    ]
    members.start("123", payouts=WEEKLY | {"pool": 2000})
    assert members.values["payouts.pool"] == "2000"


def test_default_files_on_new_disks_change_nothing_but_later_edits_do(members: Members) -> None:
    members.set("payouts.pool", "3000")
    before = members.values
    for node in "123":
        members.identities[f"node-{node}"] = "second"
        members.start(node)
        assert members.values == before
    members.start("123", payouts={"pool": 1000})
    assert members.values == before | {"payouts.pool": "1000"}


def test_removing_values_that_never_counted_changes_nothing(members: Members) -> None:
    members.set("web.title", "Mesh")
    for node in "123":
        members.start(node, payouts=WEEKLY, web={"title": "Draft"})
        members.start(node, payouts=WEEKLY)
    assert members.values["web.title"] == "Mesh"


def test_an_invalid_plan_in_the_files_changes_only_the_other_keys(members: Members) -> None:
    before = members.values
    members.start("123", payouts=WEEKLY | {"pool": "2.500", "cap": 9}, web={"public": True})
    assert members.values == before | {"web.public": True}
    assert len(find_plan(members, None).differing) == 3
    members.start("123", payouts=WEEKLY | {"pool": 2500, "cap": 9})
    assert members.values == before | {"payouts.pool": "2500", "payouts.cap": "9"}


def test_an_update_does_not_overwrite_a_plan_that_was_set_meanwhile(members: Members) -> None:
    file = settings_file(settings_from({"payouts": WEEKLY | {"cap": 9}}), "first")
    update = due_update(members.ledger, {"node-1": file, "node-2": file}, members.identities, members.at_ms)
    members.plan(pool=3000)
    assert isinstance(members.do("~SETTINGS", msgspec.json.encode(update)), Error)


@pytest.mark.parametrize("zone", ["Asia/Tokyo", "America/Lima"])
def test_a_plan_stays_with_its_period_in_another_time_zone(members: Members, zone: str) -> None:
    members.plan(members.following, pool=3000)
    members.set("payouts.timezone", zone)
    members.ledger = Machine.load("test", list(members.machine().dump())).ledger
    period = members.ledger.periods.named(members.following)
    pools = [json.loads(members.ledger.plans.at(period.begins_at + ms).plan)["pool"] for ms in (-1, 0)]
    assert (period.zone, pools) == (zone, ["1000.00", "3000.00"])


@pytest.mark.parametrize("lost", ["audit entries", "earlier values"])
def test_a_plan_keeps_its_moved_period_after_a_restore_from_before_the_upgrade(
    members: Members, lost: str
) -> None:
    members.plan(members.following, pool=3000)
    members.set("payouts.timezone", "Asia/Tokyo")
    period = members.ledger.periods.named(members.following)
    if lost == "audit entries":
        members.ledger.audit_trail.entries.clear()
    else:
        values = members.ledger.settings.values
        values.update({key: msgspec.structs.replace(each, at=period.until) for key, each in values.items()})
    # MongoDB adds the later settings, plans and periods to such a backup, but not these two.
    members.ledger.plans.by_name_since = 0
    members.ledger.settings.files = {}
    members.is_restored, members.at_ms = True, period.until + 1
    members.start("123")
    assert find_plan(members, period.name).plan.pool == "3000.00"


@pytest.mark.slow
@pytest.mark.parametrize("lag", range(6))
@pytest.mark.parametrize("payouts", [{}, PLAN], ids=["unused", "with a plan"])
def test_the_next_change_sees_the_periods_of_a_new_calendar(lag: int, payouts: dict[str, Any]) -> None:
    members = Members()
    members.start("123", payouts=payouts)
    members.lag = lag
    given = {"payouts.timezone": "Asia/Tokyo", "payouts.period": "week", "payouts.payer_name": "Fleet"}
    for key, value in given.items():
        shared.change(members, key, value)
        assert members.ledger.periods.in_order[-1].zone == "Asia/Tokyo"
    assert "W" in members.following and given.items() <= members.values.items()


def test_a_calendar_that_is_not_planned_in_time_causes_a_warning(
    members: Members, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared, "CALENDAR_WAIT_S", 0)
    [warning] = members.set("payouts.timezone", "Asia/Tokyo")
    assert "do not follow it yet" in warning and members.values["payouts.timezone"] == "Asia/Tokyo"


def test_a_weekly_pool_is_not_paid_daily_until_it_is_set_again(members: Members) -> None:
    assert members.set("payouts.period", "day")
    members.set("payouts.minimum", "5")
    assert find_plan(members, members.following).change.unit == "week"
    members.set("payouts.pool", "100")
    members.set("payouts.cap", "50")
    daily = find_plan(members, members.following)
    assert (daily.change.unit, daily.plan.pool, daily.plan.cap) == ("day", "100.00", "50.00")
    assert find_plan(members, None).plan.pool == "1000.00"


def test_approval_ends_only_when_it_is_turned_off(members: Members) -> None:
    assert not members.plan(pool=5)
    assert members.plan(members.following, approval=False)
    members.at_ms += 8 * 86_400_000
    assert find_plan(members, None).approval
    assert members.plan(approval=False) and not find_plan(members, None).approval
    assert members.plan(members.following, approval=True) and find_plan(members, None).approval


def test_a_plan_can_be_built_key_by_key() -> None:
    members = Members()
    members.start("123")
    with pytest.raises(ConfigError, match=r"payouts\.currency"):
        members.set("payouts.pool", "10")
    typed = {
        "steps": "{90%: 50%, 99%: 1}",
        "currency": "EUR",
        "rate": "1.125",
        "budgets": "{a: {rate: 2.125}}",
    }
    for key, text in (typed | {"cap": "7"}).items():
        members.set(f"payouts.{key}", text)
    plan = find_plan(members, None).plan
    assert (plan.rate, plan.budgets[0].rate, len(plan.budgets[0].steps)) == ("1.125", "2.125", 2)


@pytest.mark.parametrize(
    ("is_restored", "payouts", "changed"),
    [
        (False, WEEKLY, {}),
        (True, {}, {}),
        (False, WEEKLY | {"cap": 9, "approval": False}, {"cap": "9", "approval": False}),
    ],
)
def test_an_upgrade_changes_only_what_was_edited_with_it(
    is_restored: bool, payouts: dict[str, Any], changed: dict[str, Any]
) -> None:
    members = Members(Rules.BOOKS)
    members.start("123", payouts=WEEKLY)
    members.plan(pool=3000, approval=True)
    members.plan(members.following, pool=4000)
    members.rules, members.is_restored = NEWEST, is_restored
    for node in "123":
        members.start(node, payouts=payouts)
    wanted = {"pool": "3000", "cap": None, "period": "week", "timezone": "Europe/Berlin", "approval": True}
    assert {key: members.values[f"payouts.{key}"] for key in wanted} == wanted | changed
    members.at_ms += 8 * 86_400_000
    planned = find_plan(members, None)
    assert (planned.plan.pool, planned.approval) == ("4000.00", not changed)


def test_secrets_are_only_in_the_reply_that_asks_for_them(members: Members) -> None:
    members.start("123", notify={"mail_server": MAIL})
    members.set("notify.alerts", "ops@example.org, json://hunter2@localhost/?a=b,c")
    members.set("notify.heartbeat_url", "https://localhost/hunter2")
    assert members.values["notify.alerts"] == ["ops@example.org", "json://***"]
    assert "hunter2" not in str((members.values, members.audited(), next_batch(members.ledger, 1000)))
    assert members.ask("SETTINGS", "SECRETS").count(b"hunter2") == 3
    assert shared.in_force(members, Settings()).notify.mail_server is None


@pytest.mark.parametrize("separator", [",", ", ", ";", " ", "\r\n"])
def test_a_list_takes_any_separator(separator: str) -> None:
    items = ("a@example.org", "b@example.org", "json://localhost/?a=b,c", "http://localhost/d")
    assert typed_value("notify.alerts", separator.join(items)) == items


def test_a_command_keeps_its_own_payer_until_settings_set_replaces_it(members: Members) -> None:
    members.start("123", payouts=WEEKLY | {"payer_iban": IBAN, "payer_bic": "COBADEFF"})
    own = settings_from({"payouts": {"payer_iban": OTHER_IBAN}})
    assert shared.in_force(members, Settings()).payouts.payer_bic == "COBADEFF"
    kept = shared.in_force(members, own).payouts
    assert (kept.payer_iban, kept.payer_bic, kept.timezone) == (OTHER_IBAN, None, "Europe/Berlin")
    members.set("payouts.payer_iban", IBAN)
    replaced = shared.in_force(members, own).payouts
    assert (replaced.payer_iban, replaced.payer_bic) == (IBAN, "COBADEFF")
    assert shared.in_force(members, own, ["payouts.payer_iban"]).payouts == kept


def test_a_node_uses_its_own_file_only_for_keys_that_were_never_set(members: Members) -> None:
    node = shared.NodeSettings(settings_from({"web": {"public": True, "title": "Old"}}))
    members.set("web.title", "New")
    current = node.current(members.ledger)
    assert (current.web.public, current.web.title) == (True, "New")
    assert node.current(members.ledger) is current


NODES_FILE = {
    "payouts": {"payer_iban": IBAN, "paypal_decimal_comma": True},
    "web": {"public": True, "embed": ["*"], "url": "https://fleet.example.org"},
    "notify": {"down_after": 5, "bans": True},
}


def cluster_since(rules: int) -> Members:
    """Return a cluster that began with these rules, and whose nodes have NODES_FILE."""
    members = Members(rules)
    members.start("123", **NODES_FILE)
    members.rules = NEWEST
    members.start("123", **NODES_FILE)
    members.ledger.upgraded_at = members.at_ms if rules < Rules.SHARED_SETTINGS else 0
    return members


AGES = [Rules.BOOKS, NEWEST]


@pytest.mark.parametrize("rules", AGES)
@pytest.mark.parametrize("own", [{"web": {"public": False, "embed": []}}, {}], ids=["written", "omitted"])
def test_only_settings_set_makes_a_private_node_public(rules: int, own: dict[str, Any]) -> None:
    members, node = cluster_since(rules), shared.NodeSettings(settings_from(own))
    web = node.current(members.ledger).web
    assert (web.public, web.embed, web.url) == (False, (), "https://fleet.example.org")

    members.set("web.public", "true")
    members.set("web.embed", '["https://a.example"]')
    web = node.current(members.ledger).web
    assert (web.public, web.embed) == (True, ("https://a.example",))


@pytest.mark.parametrize("rules", AGES)
def test_a_restored_node_has_the_backups_status_page_unless_its_file_has_a_value(rules: int) -> None:
    ledger = cluster_since(rules).ledger
    set_at = ledger.settings.values["web.public"].at
    omitted = shared.NodeSettings(settings_from({}), restored_at=set_at + 1).current(ledger).web
    assert (omitted.public, omitted.embed) == (True, ("*",))

    private = settings_from({"web": {"public": False, "embed": []}})
    written = shared.NodeSettings(private, restored_at=set_at + 1).current(ledger).web
    assert (written.public, written.embed) == (False, ())

    restored_earlier = shared.NodeSettings(settings_from({}), restored_at=set_at - 1).current(ledger).web
    assert (restored_earlier.public, restored_earlier.embed) == (False, ())


A, B = "https://a.example", "https://b.example"


@pytest.mark.parametrize(
    ("of_majority", "own", "allowed"),
    [
        (["*"], [A], (A,)),
        ([A], ["*"], (A,)),
        ([A, B], [f"{B}/"], (B,)),
        ([A], [B], ()),
        (["*"], ["*"], ("*",)),
    ],
)
def test_a_site_may_embed_the_page_only_if_both_files_allow_it(
    of_majority: list[str], own: list[str], allowed: tuple[str, ...]
) -> None:
    members = Members()
    members.start("123", web={"public": True, "embed": of_majority})
    node = shared.NodeSettings(settings_from({"web": {"public": True, "embed": own}}))
    web = node.current(members.ledger).web
    assert (web.public, web.embed) == (True, allowed)


def test_the_majority_still_makes_a_public_node_private() -> None:
    members = cluster_since(NEWEST)
    members.start("12")
    web = shared.NodeSettings(settings_from(NODES_FILE)).current(members.ledger).web
    assert (web.public, web.embed) == (False, ())


def test_settings_show_names_a_node_that_stays_private() -> None:
    members = Members()
    members.start("12", web={"public": True})
    members.start("3")
    _, warnings = shared.show(members, ["web.public"])
    assert any("node-3" in warning and "`settings set web.public`" in warning for warning in warnings)


@pytest.mark.parametrize("rules", AGES)
def test_a_default_in_a_commands_file_counts_as_omitted(rules: int) -> None:
    own = settings_from(
        {
            "payouts": {"paypal_decimal_comma": False},
            "notify": {"down_after": 2, "bans": None},
        }
    )
    used = shared.in_force(cluster_since(rules), own)
    assert (used.payouts.paypal_decimal_comma, used.notify.down_after, used.notify.bans) == (True, 5, True)


@pytest.mark.parametrize(
    ("key", "text"),
    [
        ("web.titel", "a"),
        ("rewards.reward", "5"),
        ("backup.dir", "a"),
        ("payouts.timezone", "Berlin/Europe"),
        ("backup.keep", "[1"),
        ("notify.alerts", "hunter2"),
        ("notify.heartbeat_url", "ftp://hunter2"),
    ],
)
def test_an_invalid_key_or_value_is_named(key: str, text: str) -> None:
    with pytest.raises(ConfigError, match=key) as refused:
        typed_value(key, text)
    assert "hunter2" not in str(refused.value)


def test_a_file_that_has_yet_to_arrive_after_an_upgrade_is_not_said_to_differ() -> None:
    members = Members(Rules.BOOKS)
    members.start("123", payouts=PLAN)
    members.rules = NEWEST

    def differences_after_the_file_of(node: str, down_after: int) -> dict[str, list[str]]:
        settings = settings_from({"payouts": PLAN, "notify": {"down_after": down_after}})
        file = with_cluster_keys(settings_file(settings, "first"), settings)
        update = due_update(members.ledger, {node: file}, members.identities, members.at_ms)
        members.ok("~SETTINGS", msgspec.json.encode(update))
        return confirmed_differences(members.ledger)

    assert differences_after_the_file_of("node-1", 5) == {}
    assert differences_after_the_file_of("node-2", 5) == {}
    assert differences_after_the_file_of("node-3", 7) == {"node-3": ["notify.down_after"]}
