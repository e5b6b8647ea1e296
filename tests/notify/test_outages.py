"""The messages about outages, certificates, unmeasured services and the amounts of a payout."""

from __future__ import annotations

import msgspec
import pytest

from super_node.ledger.measurement.findings import FindingCode
from super_node.ledger.measurement.uptime import reason_of
from super_node.ledger.money.payments import ResultPage, Sums
from super_node.ledger.notification.notice_kinds import MeasuredNotice, NoticeKind
from super_node.ledger.notification.notice_replies import NoticeRow
from super_node.ledger.state import Context
from super_node.notify import messages
from super_node.notify.events import Event
from super_node.notify.network import NetworkFacts
from super_node.runtime.asking import NoPermissionError
from super_node.runtime.rules import NEWEST
from super_node.settings import NotifySettings
from tests.ledger import periods_support
from tests.ledger.findings_support import check, close, judge
from tests.notify.test_notifier import World

TURN_S = 60


@pytest.fixture
def world() -> World:
    """Return a fleet of probed services with a turn each minute. Ann has a1 and a2, and Bob has b."""
    world = World()
    world.book.take_office(interval_ms=TURN_S * 1000, ban_threshold=4, ban_cooldown_s=300)
    check(world.book, "a1", "a2", "b")
    return world


def run(world: World, a1: str, a2: str = "", b: str = "") -> dict[str, list[str]]:
    """Run a turn for each letter, and return the titles. A service without letters is up."""
    for letters in zip(a1, a2.ljust(len(a1), "+"), b.ljust(len(a1), "+"), strict=True):
        world.book.open()
        world.book.ledger.intervals.open.due_at = world.book.at_ms + TURN_S * 1000
        world.wait(TURN_S - 2, 2)
        close(world.book, {name: each * 3 for name, each in zip(("a1", "a2", "b"), letters, strict=True)})
    world.wait()
    return world.take()


def refuse(world: World, subcommand: str) -> None:
    ask = world.ask

    def refusing(*words: str) -> object:
        if words[1] == subcommand:
            raise NoPermissionError("NOPERM")
        return ask(*words)

    world.ask = refusing


@pytest.mark.parametrize("misses", [3, 5, 20])
def test_an_outage_is_one_message_and_its_end_another(world: World, misses: int) -> None:
    world.settings = NotifySettings(bans=False)
    world.start()
    assert run(world, "+" + "r" * misses + "+" * 7) == {
        "ann": ["a1 is down: connection refused", f"a1 is up again after {misses} min"]
    }
    assert "http://n/f/a1" in world.bodies["ann"]
    assert ("has to wait" in world.bodies["ann"]) == (misses == 5)
    assert world.book.info("a1")["state"] == "active"


def test_a_ban_and_its_end_are_sent_for_each_outage(world: World) -> None:
    world.start()
    for _ in range(2):
        titles = run(world, "r" * 5 + "+" * 16)["ann"]
        assert [title[:11] for title in titles] == [
            "a1 is down:",
            "a1 is banne",
            "a1 is up ag",
            "The ban of ",
        ]


def test_the_end_of_a_ban_does_not_hide_the_recovery(world: World) -> None:
    world.start()
    assert run(world, "r" * 12 + "++")["ann"][2:] == ["a1 is up again after 12 min 1 s (+1 more)"]


@pytest.mark.parametrize(("bans", "sent"), [(None, 1), (True, 3), (False, 0)])
def test_later_bans_of_one_outage_are_not_sent_even_after_a_restart(bans: bool | None, sent: int) -> None:
    world = World()
    world.book.take_office(ban_threshold=3, ban_cooldown_s=10)
    world.settings = NotifySettings(bans=bans)
    world.start()
    for _ in range(3):
        world.miss(3, "a1", "a2")
        assert world.book.info("b")["state"] == "banned"
        world.wait()
        world.restart()
        world.miss(1, "a1", "a2")
        world.book.join("b")
    world.wait()
    text = "".join(message.body for _, message in world.got)
    assert (text.count("b is banned"), text.count("The ban of b has ended")) == (sent, sent)


@pytest.mark.slow
def test_a_shared_outage_is_one_message_for_each_stage_although_the_turns_are_spread() -> None:
    world, names = World(), [f"s{n}" for n in range(60)]
    world.book.take_office(
        interval_ms=10_000, turn_every=6, ban_threshold=4, ban_cooldown_s=570, excuse_above_percent=100
    )
    for name in ("a1", "a2", "b"):
        world.book.ok("FOLLOWER LEAVE", name)
    check(world.book, *names)
    world.rows = [("s*", "all", False)]
    world.start()
    for letter in "+" * 6 + "r" * 6 * 7 + "+" * 6 * 12:
        world.book.open()
        world.book.ledger.intervals.open.due_at = world.book.at_ms + 10_000
        world.wait(8)
        close(world.book, dict.fromkeys(names, letter * 3))
    down, banned, up, over = world.take()["all"]
    assert (down, up) == ("60 services are down", "60 services are up again")
    assert "is banned" in banned and "has ended" in over and "+59 more" in banned and "+59 more" in over


def test_all_warnings_and_bans_can_be_sent(world: World) -> None:
    world.settings = NotifySettings(bans=True)
    world.start()
    titles = str(run(world, "r" * 5 + "+" * 6))
    assert "failed 3 checks" in titles and "is banned" in titles and "The ban of a1 has ended" in titles


def test_a_ban_outside_an_outage_is_sent(world: World) -> None:
    world.settings = NotifySettings(down_after=10)
    world.start()
    assert "a1 is banned" in str(run(world, "rrrr"))


def test_the_number_of_misses_is_a_setting(world: World) -> None:
    world.settings = NotifySettings(down_after=1)
    world.start()
    assert run(world, "r") == {"ann": ["a1 is down: connection refused"]}
    world.settings = NotifySettings()
    world.restart()
    assert run(world, "r", b="r") == {}


def test_flapping_is_reported_once(world: World) -> None:
    world.start()
    flapping, stable = run(world, "r+" * 10 + "+" * 15)["ann"]
    assert "a1 keeps going down and up" in flapping and "stable again" in stable


def test_a_shared_outage_is_one_message_although_it_begins_and_ends_between_two_probes(world: World) -> None:
    world.rows.append(("*", "all", False))
    world.start()
    assert run(world, "rrr+++", "+rrr++", "+rrr++") == {
        "ann": ["2 services are down", "2 services are up again"],
        "all": ["3 services are down", "3 services are up again"],
        "bob": ["b is down: connection refused", "b is up again after 3 min"],
    }


def test_a_message_waits_neither_for_another_address_nor_for_an_older_outage(world: World) -> None:
    world.settings = NotifySettings(bans=False)
    world.start()
    assert run(world, "rr", b="+r") == {"ann": ["a1 is down: connection refused"]}
    assert run(world, "rrr", "+rr") == {"ann": ["a2 is down: connection refused"]}
    assert [title[:14] for title in run(world, "r")["ann"]] == ["a2 is up again"]


def test_a_message_waits_for_one_turn_at_most(world: World) -> None:
    world.start()
    assert run(world, "rr", "+r") == {}
    world.wait(TURN_S)
    assert world.take() == {"ann": ["a1 is down: connection refused"]}


def test_a_users_file_of_0_8_0_still_sends_outages(world: World) -> None:
    refuse(world, "FAILING")
    world.start()
    assert run(world, "rr", "+r") == {"ann": ["a1 is down: connection refused"]}
    assert "+notice|failing" in str(world.log)


def test_a_late_message_does_not_call_a_recovered_service_down(world: World) -> None:
    world.start()
    world.runs.clear()
    run(world, "rr+")
    world.restart()
    assert not world.got[0][1].alarming
    assert world.take() == {"ann": ["a1 is up again after 2 min 1 s (+1 more)"]}


def test_the_owner_of_a_self_reporting_follower_learns_that_it_must_join_after_a_ban() -> None:
    world = World()
    world.start()
    world.miss(3, "a1", "a2")
    world.wait()
    assert (
        world.take() == {"bob": ["b is down: it did not report (+1 more)"]} and "JOIN" in world.bodies["bob"]
    )


def test_the_first_start_reports_what_still_lasts(world: World) -> None:
    run(world, "rrrrrr", "rr++++", "ffffff")
    world.start()
    titles = run(world, "r", b="f")
    assert titles.pop("ann") == ["a1 is down: connection refused"] and [*titles] == ["ops"]
    assert "1 service cannot be measured" in titles["ops"][0]
    world.restart()
    assert run(world, "r", b="f") == {}


def give_to_ann(world: World) -> None:
    world.book.ok("OWNER SET", "ann", "EMAIL", "ann@example.org")
    for name in ("a1", "a2"):
        world.book.ok("FOLLOWER SET", name, "OWNER", "ann")
    world.start()


def test_retirements_make_one_mail_even_if_the_sheet_is_applied_slowly(world: World) -> None:
    give_to_ann(world)
    for name in ("a1", "a2", "a2", "b"):
        world.book.ok("FOLLOWER RETIRE", name)
        world.wait(5)
    assert world.take() == {"ann@example.org": ["2 services were retired"]}


@pytest.mark.slow
def test_a_lasting_outage_has_reminders_by_email_only(world: World) -> None:
    world.book.take_office(ban_threshold=1000)
    give_to_ann(world)
    for length, expected in ((31, [1, 3, 7, 14, 30]), (2, [1])):
        run(world, "+rr", "+rr")
        world.book.at_ms += 3_600_000
        reminded = []
        for day in range(1, length + 1):
            world.book.at_ms += 86_400_000
            if titles := run(world, "rr", "rr"):
                assert titles == {"ann@example.org": ["2 services are still down"]}
                reminded.append(day)
        assert reminded == expected


def test_a_new_owner_is_notified_of_an_outage_and_a_certificate(world: World) -> None:
    world.rows = []
    for owner in ("ann", "bob"):
        world.book.ok("OWNER SET", owner, "EMAIL", f"{owner}@example.org")
    world.start()
    for owner in ("ann", "bob"):
        for name in ("a1", "a2"):
            world.book.ok("FOLLOWER SET", name, "OWNER", owner)
        titles = run(world, "rr", "cc")
        own = str(titles.pop(f"{owner}@example.org"))
        assert "a1 is down: connection refused" in own and "certificate of a2" in own
        assert [*titles.values()] == ([["2 services were transferred from you"]] if owner == "bob" else [])
    world.book.ok("FOLLOWER SET", "a1", "OWNER", "bob", "GROUP", "shops")
    assert run(world, "r", "c") == {}


@pytest.mark.parametrize(
    ("saw", "number", "expected"),
    [
        (FindingCode.NO_TEXT, 200, "expected text"),
        (FindingCode.WRONG_STATUS, 503, "503"),
        (FindingCode.WRONG_STATUS, 301, "REDIRECTS"),
    ],
)
def test_a_subject_describes_the_reason_from_its_code(saw: FindingCode, number: int, expected: str) -> None:
    event = Event.of(
        NoticeRow(1, 0, NoticeKind.DOWN, "shop", of=reason_of(saw, number), why="the ledger's words")
    )
    title = messages.of_events([event], NetworkFacts()).message("fleet", "http://n", "").title
    assert expected in title and event.why not in title


def test_a_certificate_is_announced_before_it_costs_points(world: World) -> None:
    world.book.ok("FOLLOWER SET", "a1", "NAME", "Shop @all")
    world.start()
    (title,) = run(world, "ccc")["ann"]
    assert "certificate of `Shop @\u200ball`" in title and "13 days" in title
    assert world.book.info("a1")["penalties"] == 0
    assert (
        "certificate expires in 6 days" in run(world, "ee")["ann"][0]
        and "new certificate" in world.bodies["ann"]
    )


def test_the_operator_is_notified_of_a_forbidden_address_and_of_the_end(world: World) -> None:
    world.start()
    ((address, (title,)),) = run(world, "fffff").items()
    assert address == "ops" and "1 service cannot be measured" in title
    assert "a1" in world.bodies["ops"] and "checks.networks" in world.bodies["ops"]
    assert "measured again" in run(world, "+++")["ops"][0] and "/f/" not in world.bodies["ops"]


def test_the_end_of_the_alert_about_a_new_ca_is_no_all_clear(world: World) -> None:
    """That alert also ends when the silent services begin to count as down."""
    world.start()
    context = Context(index=1, term=1, at_ms=world.book.at_ms, rules=NEWEST)
    world.book.ledger.notices.announce(context, MeasuredNotice("new_ca"))

    (title,) = run(world, "+")["ops"]
    assert "measured again" not in title
    assert "counts as down" in world.bodies["ops"] and "fleet list" in world.bodies["ops"]


def pay_period(world: World, owner_of_b: str = "bob") -> None:
    """Pay Ann 12.50: 10.00 for a1, and 2.50 for b. The pay of a2, which has no owner, is held."""
    book = world.book
    book.ok("OWNER SET", "ann", "NAME", "Ann", "EMAIL", "ann@example.org", "ACCOUNT", "ann@example.org")
    book.ok("OWNER SET", "bob")
    book.ok("FOLLOWER SET", "a1", "OWNER", "ann")
    book.ok("FOLLOWER SET", "b", "OWNER", owner_of_b)
    world.rows = [(name, f"of {name}", False) for name in ("a1", "a2", "b")]
    world.rows += [("a1", "of both", False), ("b", "of both", False)] * (owner_of_b == "ann")
    periods_support.plan(book, 5000)
    world.start()
    for _ in range(3):
        judge(book, a1="+++", a2="+++", b="+++")
    periods_support.finish(book)
    periods_support.claim_points(book, "dec/1", 0)
    replace, example = (
        msgspec.structs.replace,
        msgspec.json.decode(periods_support.page("12.50"), type=ResultPage),
    )
    (line,), (paid,) = example.lines, example.payments
    lines = (
        replace(line, follower="a1", amount="10.00"),
        replace(line, follower="b", amount="2.50"),
        replace(line, follower="a2", owner=""),
    )
    held = replace(paid, owner="service:a2", name="a2")
    paid = replace(
        paid, owner="ann", name="Ann", account="ann@example.org", amount="12.50", carried="0.00", held=""
    )
    pages = ResultPage(lines=lines), ResultPage(payments=(paid, replace(held, amount="0.00")))
    for number, page in enumerate(pages):
        book.ok("PERIOD RECORD", "dec/1", periods_support.SHA256, number, msgspec.json.encode(page))
    zero = dict.fromkeys(("carried_in", "back_pay", "remainder"), "0.00")
    totals = Sums(currency="EUR", budget="25.00", total="12.50", carried="12.50", **zero)
    book.do("PERIOD COMMIT", "dec/1", periods_support.SHA256, 2, msgspec.json.encode(totals))
    world.wait()


@pytest.mark.parametrize(
    ("then", "title", "state"),
    [
        (("PAID", "dec/1"), "was sent to an… at example.org", "was settled with its owner"),
        (("UNDO", "dec/1", 0), "will not be sent as announced", "will not be sent as announced"),
    ],
)
def test_a_payout_has_the_amount_and_the_statement(
    world: World, then: tuple[str, ...], title: str, state: str
) -> None:
    pay_period(world)
    assert world.take() == {
        "ann@example.org": ["Your pay for 0, 12.50 EUR, will be sent to an… at example.org"],
        "of a1": ["The pay of a1 for 0, 10.00 EUR, is part of a payout"],
        "of a2": ["The pay of a2 for 0, 12.50 EUR, waits for a later payout"],
    }
    assert "http://n/o/ann/dec%2F1" in world.bodies["ann@example.org"]
    assert "12.50 EUR, waits" in world.bodies["of a2"] and "no account" in world.bodies["of a2"]
    world.book.do("REWARD", *then)
    world.wait()
    assert world.take() == {
        "ann@example.org": [f"Your pay for 0, 12.50 EUR, {title}"],
        "of a1": [f"The pay of a1 for 0, 10.00 EUR, {state}"],
    }


def test_only_an_address_of_all_its_services_gets_an_owner_s_total(world: World) -> None:
    pay_period(world, owner_of_b="ann")
    titles = world.take()
    assert titles["of both"] == ["Your pay for 0, 12.50 EUR, will be sent"]
    assert titles["ann@example.org"] == ["Your pay for 0, 12.50 EUR, will be sent to an… at example.org"]
    assert titles["of b"] == ["The pay of b for 0, 2.50 EUR, is part of a payout"]
    assert "12.50" not in world.bodies["of a1"] + world.bodies["of b"]


def test_a_users_file_of_0_8_0_still_sends_payouts(world: World) -> None:
    refuse(world, "PAYMENTS")
    pay_period(world)
    assert "points of a1" in world.take()["of a1"][0] and "+notice|payments" in str(world.log)
