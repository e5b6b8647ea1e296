"""No time inside a maintenance window is downtime, whenever the window is announced or ended."""

from __future__ import annotations

from random import Random

import msgspec
import pytest

from super_node.ledger.enrollment.terms import Away, AwayRules
from super_node.ledger.measurement.uptime import outside_maintenance_ms
from super_node.ledger.views.board import rows_of
from tests.ledger.findings_support import allow_maintenance, check, close, judge, last
from tests.ledger.ledger_driver import Driver, under_rules
from tests.ledger.test_pushes import hash_of
from tests.ledger.test_uptime import times

SERVICES = ("probed", "reports", "pushes")
ANNOUNCE = [
    ("FOLLOWER AWAY", "a", "now", 60, "disks"),
    ("FLEET ANNOUNCE", "w", "now", 60, "disks"),
    ("FLEET ANNOUNCE", "w", "now", 60, "disks", "FOLLOWER", "a"),
]


def fail_after(book: Driver, announce: tuple[object, ...], after_ms: int) -> None:
    """Announce a window in an open turn, whose probes fail 100 to 300 ms after its opening."""
    allow_maintenance(book)
    check(book, "a")
    judge(book, a="+++")
    book.open()
    book.at_ms += after_ms
    book.ok(*announce)
    book.at_ms -= after_ms
    close(book, {"a": "rrr"})


@pytest.mark.parametrize("announce", ANNOUNCE)
def test_a_probe_inside_a_late_window_costs_nothing(book: Driver, announce: tuple[object, ...]) -> None:
    fail_after(book, announce, 50)
    service = book.info("a")
    assert (service["down_s"], service["health"], last(book, "a")) == (0, "maintenance", ("excused", 0))
    assert "maintenance: disks" in service["why"]


@pytest.mark.parametrize("announce", ANNOUNCE)
def test_a_late_window_does_not_hide_an_earlier_failure(book: Driver, announce: tuple[object, ...]) -> None:
    fail_after(book, announce, 1000)
    assert (times(book, "a"), last(book, "a")) == ((2, 1, 1, 0), ("missed", -5))


@under_rules(13)
def test_rules_13_count_the_open_turn_as_downtime(book: Driver) -> None:
    fail_after(book, ANNOUNCE[0], 50)
    assert (times(book, "a"), last(book, "a")) == ((2, 2, 0, 0), ("missed", -5))


@pytest.mark.parametrize("announce", ANNOUNCE)
def test_the_board_shows_a_window_before_it_is_counted(book: Driver, announce: tuple[object, ...]) -> None:
    allow_maintenance(book)
    check(book, "a")
    judge(book, a="rrr")
    book.ok(*announce)
    (row,) = rows_of(book.ledger, book.ledger.followers.in_order, None, book.at_ms)
    assert (row.health, row.since, row.why) == ("maintenance", book.at_ms, "disks")


def test_a_window_that_begins_in_counted_time_can_be_retried(book: Driver) -> None:
    allow_maintenance(book)
    check(book, "a")
    judge(book, a="rrr")
    for _ in range(2):
        book.ok("FOLLOWER AWAY", "a", book.at_ms - 1000, 60, "disks")
    assert [window["from"] for window in book.info("a")["away"]] == [book.at_ms]


def change_something(book: Driver, random: Random, interval_ms: int) -> None:
    """Send a command that may be refused."""
    name = random.choice(SERVICES)
    begin = book.at_ms + random.choice([-1500, 0, 0, random.randrange(2 * interval_ms)])
    seconds = random.randint(1, 2 * interval_ms // 1000)
    window = f"w{random.randrange(4)}"
    scope = random.choice([(), ("GROUP", "north"), ("FOLLOWER", name), ("WEEKLY", "UTC")])
    commands = [
        ("FOLLOWER AWAY", name, begin, seconds, "disks"),
        ("FOLLOWER BACK", name),
        ("FLEET ANNOUNCE", window, begin, seconds, "power", *scope),
        ("FLEET CANCEL", window),
        ("FOLLOWER SET", name, "GROUP", random.choice(["north", "south"])),
        ("FOLLOWER SET", name, "ENROLL"),
        ("FOLLOWER LEAVE", name),
        ("~PUSH", hash_of("token")),
        ("FOLLOWER REPORT", "reports", book.interval, ""),
    ]
    book.do(*random.choice(commands))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(60))
def test_no_outage_overlaps_a_window(seed: int) -> None:
    random = Random(seed)
    interval_ms = random.choice([2000, 60_000, 3_600_000])
    book = Driver()
    book.at_ms = 1_801_440_000_000 - random.randrange(20 * interval_ms)  # a month is about to end
    book.take_office(interval_ms=interval_ms, turn_every=random.choice([1, 1, 3]), max_spam=1000)
    book.ok("~BUDGET", msgspec.json.encode(AwayRules(10**7, "month", 0)))
    check(book, "probed")
    book.join("reports")
    book.ok("FOLLOWER SET", "pushes", "ENROLL")
    book.ok("FOLLOWER PUSH pushes TOKEN", hash_of("token"), "EVERY", 60)

    # The windows as the ledger listed them while the time passed.
    in_force: dict[str, list[Away]] = {name: [] for name in SERVICES}

    def wait_until(moment: int) -> None:
        terms = book.ledger.terms
        for name in SERVICES:
            for window in terms.away_of(name, terms.of(name), book.at_ms, moment):
                in_force[name].append(Away(max(window.begins_at, book.at_ms), min(window.until, moment), ""))
        book.at_ms = moment

    for _ in range(30):
        book.interval += 1
        due_at = book.at_ms + interval_ms
        book.ok("~OPEN", book.interval, due_at, 1, book.policy)
        for moment in sorted(random.randrange(book.at_ms, due_at) for _ in range(random.randrange(4))):
            wait_until(moment)
            change_something(book, random, interval_ms)
        wait_until(due_at)
        book.at_ms -= 2000  # which the driver adds
        close(book, {"probed": random.choice(["+++", "rrr", "rrr"])})

    for name in SERVICES:
        windows = [window for window in in_force[name] if window.begins_at < window.until]
        timesheet = book.ledger.timesheet_of(book.ledger.known(name))
        for begin, end, _ in timesheet.outages_within(0, book.at_ms):
            assert outside_maintenance_ms(begin, end, windows) == end - begin, name
