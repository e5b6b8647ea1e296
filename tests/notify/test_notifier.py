"""Each address gets its messages once: with a real ledger, a clock moved by hand, and failing addresses."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Executor, Future
from typing import Any

import pytest

from super_node.commands import Error
from super_node.ledger.notification import notice_commands, notices
from super_node.notify import notifier
from super_node.notify.addresses import OPERATOR, Addresses, AddressRow
from super_node.notify.alerts import SUPERSEDED, Alert, AlertTracker
from super_node.notify.delivery import AddressError, Message
from super_node.notify.mail_servers import CONNECTIONS
from super_node.notify.marks import LEASE_S, Marks
from super_node.notify.notifier import Notifier
from super_node.remote.cluster import ClusterError
from super_node.security.rights import hash_of
from super_node.settings import NotifySettings
from tests.ledger.findings_support import judge
from tests.ledger.ledger_driver import Driver

DAY_S = 86_400


class World(Executor):
    """The cluster and the addresses. hanging: messages that have left, and get no answer yet."""

    def __init__(self) -> None:
        self.book = Driver()
        self.book.take_office(ban_threshold=3)
        self.book.join("a1", "a2", "b")
        self.rows = [("a?", "ann", False), ("b", "bob", False), (OPERATOR, "ops", False)]
        self.got: list[tuple[str, Message]] = []
        self.tried: list[str] = []
        self.log: list[str] = []
        self.failing: set[str] = set()
        self.error = AddressError("status 500")
        self.slow: set[str] = set()
        self.hanging: list[Future[None]] = []
        self.quorum = True
        self.settings = NotifySettings()
        self.runs: dict[Notifier, AlertTracker] = {}
        self.troubles: list[str] = []  # each "name: detail"

    def now(self) -> float:
        return self.book.at_ms / 1000

    def ask(self, *words: str) -> Any:
        if not self.quorum:
            raise ClusterError("CLUSTERDOWN")
        reply = self.book.do(*words)
        assert not isinstance(reply, Error), reply
        return reply

    def submit(self, _send: Callable[..., Any], /, *given: Any, **_: Any) -> Future[Any]:
        address, _server, message = given
        future: Future[None] = Future()
        self.tried.append(address)
        if address in self.failing:
            future.set_exception(self.error)
            return future
        self.got.append((address, message))
        if address in self.slow:
            self.hanging.append(future)
        else:
            future.set_result(None)
        return future

    def addresses(self) -> Addresses:
        return Addresses([AddressRow(line, *row) for line, row in enumerate(self.rows, 2)])

    def start(self, prepare: Callable[[Notifier], None] = lambda _run: None) -> Notifier:
        alerts, marks = AlertTracker(60), Marks(self, self.now)
        run = Notifier("c", marks, alerts, self, print, self.log.append, self.now, self.now)
        run.use(self.addresses())
        run.site, run.settings = "http://n", self.settings
        prepare(run)
        self.runs[run] = alerts
        self.wait(1)
        return run

    def restart(self) -> Notifier:
        """As after kill -9."""
        self.runs.clear()
        run = self.start()
        self.wait(LEASE_S + 10)
        return run

    def wait(self, seconds: int = 5, step_s: int = 1) -> None:
        for _ in range(0, seconds, step_s):
            self.book.at_ms += step_s * 1000
            for run, alerts in self.runs.items():
                alerts.observe(
                    [*(Alert(*each.split(": ")) for each in self.troubles), *run.failing()], self.now()
                )
                run.step()

    def miss(self, turns: int, *answering: str) -> None:
        for _ in range(turns):
            self.book.round(*answering)

    def take(self) -> dict[str, list[str]]:
        """The titles since the last call, by address."""
        found: dict[str, list[str]] = {}
        for address, message in self.got:
            found.setdefault(address, []).append(message.title.removeprefix("c: "))
        self.bodies = {address: message.body for address, message in self.got}
        self.got = []
        return found


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    for name in ("NOTICES_A_PAGE", "FOLLOWERS_A_PAGE", "MARKS_A_PAGE"):
        monkeypatch.setattr(notice_commands, name, 2)
    monkeypatch.setattr("super_node.notify.marks._BYTES_AT_ONCE", 1)
    return World()


WARNED = {"ann": ["2 services are down"], "bob": ["b is down: it did not report"]}


def test_an_owner_gets_one_message_for_all_that_happens_at_once(world: World) -> None:
    world.start()
    world.miss(1)
    world.wait()
    assert world.take() == {}
    world.miss(1)
    world.wait()
    assert world.take() == WARNED
    assert "- a2 has been down" in world.bodies["ann"] and "a1" not in world.bodies["bob"]
    world.restart()
    assert world.take() == {}
    assert world.book.ledger.notices.marks.keys() == {"place", "sender", "sends moves"}


def test_a_warning_says_what_the_nodes_saw_and_what_to_do(world: World) -> None:
    world.book.ok("FOLLOWER CHECK", "b", "http://example.org/")
    world.settings = NotifySettings(bans=True)
    world.start()
    for _ in range(3):
        judge(world.book, b="rrr")
    world.wait()
    world.take()
    assert world.bodies["bob"].count("connection refused") == 3
    assert (
        "earns points again as soon as the nodes can reach it" in world.bodies["bob"]
        and "service is running" in world.bodies["bob"]
    )


def test_the_first_start_tells_no_history_and_a_later_one_what_it_has_missed(world: World) -> None:
    world.miss(2, "a2", "b")
    world.miss(2, "a1", "a2")
    world.start()
    world.wait()
    assert world.take() == {"bob": ["b is down: it did not report"]}
    world.runs.clear()
    world.miss(2, "a1", "b")
    world.restart()
    assert world.take() == {"ann": ["a2 is down: it did not report"], "bob": ["b is up again after 10 s"]}


@pytest.mark.parametrize("writes", range(9))
def test_wherever_the_cluster_goes_away_nothing_is_lost_or_repeated(world: World, writes: int) -> None:
    ask, left = world.ask, [writes]

    def breaking(*words: str) -> Any:
        reply = ask(*words)
        if words[1] == "MARK":
            left[0] -= 1
            if left[0] == -1:
                world.quorum = False
                raise ClusterError("INDETERMINATE")
        return reply

    world.ask = breaking  # type: ignore[method-assign]
    world.start()
    world.quorum = True
    world.wait()
    world.miss(2)
    world.wait(40)
    world.quorum = True
    world.wait()
    world.restart()
    assert world.take() == WARNED


@pytest.mark.parametrize("writes", range(3))
def test_killed_while_it_notes_who_waits_it_loses_nothing(world: World, writes: int) -> None:
    ask, left = world.ask, [99]

    def killed(*words: str) -> Any:
        left[0] -= words[1] == "MARK"
        if left[0] == -1:
            raise SystemExit
        return ask(*words)

    world.ask = killed  # type: ignore[method-assign]
    world.start()
    world.miss(2)
    left[0] = writes
    with pytest.raises(SystemExit):
        world.wait()
    left[0] = 99
    world.restart()
    assert world.take() == WARNED


def test_killed_between_sending_and_noting_it_repeats_that_message_alone(world: World) -> None:
    world.slow = {"bob"}
    world.start()
    world.miss(2)
    world.wait()
    assert world.take() == WARNED
    world.slow = set()
    world.restart()
    assert world.take() == {"bob": WARNED["bob"]}


def test_of_two_one_sends_and_the_other_takes_over(world: World) -> None:
    first = world.start()
    world.start()
    world.miss(2)
    world.wait(2 * LEASE_S)
    assert world.take() == WARNED
    world.miss(1, "a1", "a2", "b")
    world.wait(1)
    alerts = world.runs.pop(first)  # it stands still, with a message in its queue
    world.wait(2 * LEASE_S)
    world.runs[first] = alerts
    world.wait()
    assert [title[:11] for title in world.take()["bob"]] == ["b is up aga"]


def test_a_run_that_ends_hands_over_at_once(world: World) -> None:
    world.start().finish()
    world.runs.clear()
    world.start()
    world.miss(2)
    world.wait()
    assert world.take() == WARNED


def test_a_failing_address_gets_all_later_and_holds_nobody_up(world: World) -> None:
    world.failing = {"ann"}
    world.start()
    world.miss(2)
    world.wait()
    assert world.take() == {"bob": WARNED["bob"]}
    world.miss(1, "a2", "b")
    world.wait(100)
    assert world.tried.count("ann") == 5
    assert [title[:27] for title in world.take()["ops"]] == ["Messages to the owner of a1"]
    world.failing = set()
    world.rows.append(("*", "newcomer", False))
    world.restart()
    world.wait(60)
    told = world.take()
    assert told["ann"] == ["a1 is down: it did not report (+3 more)"]
    assert told.keys() == {"ann", "ops"} and told["ops"][0].startswith("Resolved: Messages")


def test_it_gives_up_after_a_day_and_when_the_address_is_taken_back(world: World) -> None:
    world.failing = {"ann", "json://h/secret"}
    world.book.ok("FOLLOWER NOTIFY", "b", "json://h/secret")
    world.start()
    world.miss(2)
    world.wait()
    world.book.ok("FOLLOWER NOTIFY", "b", "OFF")
    world.wait(70)
    world.tried.clear()
    world.wait(DAY_S + 2000, 500)
    assert set(world.tried) == {"ann", "ops"}
    assert "gave up notifying the owner of a1 of 2 events" in world.log
    assert world.book.ledger.notices.marks.keys() == {"place", "sender", "sends moves"}
    assert "secret" not in str(world.log)


def test_a_summary_that_waits_is_dropped_when_its_address_is_taken_back(world: World) -> None:
    world.failing = {"own@example.org"}
    world.rows.append(("nobody", "x", False))
    world.book.ok("FOLLOWER NOTIFY", "b", "own@example.org", "DAILY")
    world.start()
    world.book.at_ms += DAY_S * 1000
    world.wait()
    world.book.ok("FOLLOWER NOTIFY", "b", "OFF")
    world.wait(60)
    world.failing = set()
    world.wait(200)
    assert "own@example.org" in world.tried and "own@example.org" not in world.take()
    assert sum("no follower matches" in line for line in world.log) == 1


def test_the_operator_hears_of_messages_that_were_dropped_while_they_waited(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(notices, "MAX_NOTICES", 2)
    world = World()
    world.book.take_office(ban_threshold=60)
    world.failing = {"bob"}
    world.start()
    for answering in (("a1", "a2"), ()):
        world.miss(2, *answering)
        world.wait()
    world.wait(200)
    assert any("Messages to owners were lost" in each.body for _, each in world.got)
    assert sum("dropped notices" in line for line in world.log) == 1


def test_the_end_of_a_trouble_names_those_that_go_on(world: World) -> None:
    world.start()
    for world.troubles in (["One: x", "Two: y"], ["Two: y"]):
        world.wait(70)
    world.take()
    assert "resolved: One.\n\nStill active: Two.\n" in world.bodies["ops"]


def test_addresses_that_fail_leave_room_for_the_others(world: World) -> None:
    dead = {f"dead{n}" for n in range(2 * notifier.AT_ONCE)}
    world.rows += [("a1", each, False) for each in dead]
    world.failing = dead
    world.start()
    world.miss(2, "a2", "b")
    world.wait(6)
    world.failing, world.slow = set(), dead
    while not world.hanging:
        world.wait(1)
    assert len(world.hanging) == notifier.AT_ONCE // 2
    world.miss(2, "a2")
    world.wait()
    assert "bob" in world.take()


@pytest.mark.parametrize(("pattern", "in_flight"), [("https://h/{}", 40), ("{}@h.org", CONNECTIONS)])
def test_addresses_that_hang_delay_no_other(world: World, pattern: str, in_flight: int) -> None:
    world.slow = {pattern.format(n) for n in range(40)}
    world.rows += [("a1", each, False) for each in world.slow]
    world.start()
    world.miss(2, "a2", "b")
    world.wait()
    world.miss(2, "a2")
    world.wait()
    assert "bob" in world.take() and len(world.hanging) == in_flight


def test_a_message_that_hangs_does_not_prevent_the_handover(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.slow = {"ann"}
    run = world.start()
    world.miss(2)
    world.wait()
    world.take()
    world.runs.clear()
    monkeypatch.setattr(run, "pause", lambda: world.wait(1))
    run.finish()
    world.start()
    world.wait()
    assert world.take().keys() == {"ann"}


def test_a_payout_reaches_those_who_are_paid(world: World) -> None:
    world.book.ok("FOLLOWER NOTIFY", "a2", "own@example.org")
    world.start()
    world.miss(1, "a1", "a2")
    for words, title in (
        (("PAYOUT", "p", 0), "10 points of a2 will be paid"),
        (("UNDO", "p", 0), "The payout of 10 points for a2 was canceled"),
        (("PAYOUT", "q", 0), "10 points of a2 will be paid"),
        (("PAID", "q"), "The pay for 10 points of a2 was sent"),
    ):
        world.book.do("REWARD", *words)
        world.wait()
        assert world.take() == {
            "own@example.org": [title],
            "ann": [f"{title.replace('a2', 'a1')} (+1 more)"],
        }


def test_the_operator_hears_once_how_many_notices_went_unread(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(notices, "MAX_NOTICES", 2)
    world = World()
    world.start()
    world.runs.clear()
    world.miss(3)
    world.failing = {"ops"}
    world.restart()
    world.failing = set()
    world.restart()
    world.restart()
    assert world.take()["ops"] == ["The notifier missed 7 notices"]


def test_a_summary_comes_once_a_day_with_that_days_turns(world: World) -> None:
    world.rows[0] = ("a?", "ann", True)
    world.miss(1, "a1", "a2", "b")
    world.start()
    world.wait()
    world.restart()
    assert world.take() == {}, "the first summary comes after midnight"
    world.miss(1, "a1", "b")
    world.miss(1, "a1", "a2", "b")
    world.book.ok("FOLLOWER NOTIFY", "b", "own@example.org", "DAILY")
    world.book.do("REWARD CLAIM", "a1", 7, "bill")
    world.book.at_ms += DAY_S * 1000
    world.wait()
    world.restart()
    assert world.take() == {
        "ann": ["Your daily summary of 2 services: 1 check failed"],
        "own@example.org": ["Your daily summary of 1 service"],
    }
    assert world.bodies["ann"].splitlines()[4:6] == [
        "- a2: 1 check passed, 1 failed, +5 points; balance 15.",
        "- a1: 2 checks passed, 0 failed, +20 points; balance 23.",
    ]
    assert "NAME" not in world.bodies["ann"]


def test_a_crowds_events_make_one_message_that_is_not_too_long() -> None:
    world = World()
    world.book.take_office(ban_threshold=1, excuse_above_percent=100)
    world.book.join(*(f"w{n}" for n in range(250)))
    world.rows = [("w*", "many", False)]
    world.start()
    world.miss(1)
    world.wait()
    assert len(world.take()["many"]) == 1
    assert (
        world.bodies["many"].count("\n- w") == 200
        and "And 50 more." in world.bodies["many"]
        and "NAME" not in world.bodies["many"]
    )


def test_a_trouble_is_told_once_when_it_has_lasted_and_once_when_it_is_over(world: World) -> None:
    world.start()
    for troubles, seconds in ((["Short: x"], 50), ([], 5), (["Long: 1"], 70), ([], 50), (["Long: 2"], 5)):
        world.troubles = troubles
        world.wait(seconds)
    world.restart()
    world.wait(70)
    assert world.take() == {"ops": ["Long"]}
    world.troubles = []
    world.restart()
    world.wait(130)
    assert world.take() == {"ops": ["Resolved: Long"]}


@pytest.mark.parametrize("has_quorum", [True, False])
def test_a_superseded_cluster_says_so_at_once_and_nothing_else(world: World, has_quorum: bool) -> None:
    world.start()
    world.troubles = ["No quorum: x"]
    world.wait(70)
    world.take()

    world.quorum, world.troubles = has_quorum, [f"{SUPERSEDED}: stop it"]
    world.wait(2)
    assert world.take() == {"ops": [SUPERSEDED]}
    world.quorum = True
    world.wait(5)
    world.restart()
    world.wait(2 * 86_400, 600)
    assert world.take() == {}


@pytest.mark.parametrize("started", ["before", "meanwhile"])
def test_without_a_quorum_each_notifier_alerts_and_reports_the_end(world: World, started: str) -> None:
    if started == "before":
        world.start()
        world.start()
    world.quorum, world.troubles = False, ["No quorum: x"]
    if started == "meanwhile":
        world.start()
    world.wait(130)
    assert world.take() == {"ops": ["No quorum"] * len(world.runs)}
    world.runs = dict(reversed(world.runs.items()))  # the one that stood by asks first
    world.quorum, world.troubles = True, []
    world.wait(130)
    assert world.take() == {"ops": ["Resolved: No quorum"] * len(world.runs)}


def test_an_owner_is_notified_without_a_file(world: World) -> None:
    world.rows = []
    world.ask("OWNER", "SET", "o", "NAME", "Ann", "EMAIL", "ann@example.org")
    world.ask("FOLLOWER", "SET", "b", "OWNER", "o")
    world.start()
    world.miss(2)
    world.wait()
    assert world.take() == {"ann@example.org": WARNED["bob"]}


def test_a_changed_account_reaches_the_earlier_address_and_not_the_operator(world: World) -> None:
    world.ask(
        "OWNER", "SET", "o", "NAME", "Ann", "EMAIL", "ann@example.org", "ACCOUNT", "DE89370400440532013000"
    )
    world.start()
    world.ask("OWNER", "SET", "o", "EMAIL", "new@example.org")
    world.ask("OWNER", "SET", "o", "ACCOUNT", "GB82WEST12345698765432")
    world.wait()
    changed = "Your payment account was changed (+1 more)"
    assert world.take() == {"ann@example.org": [changed], "new@example.org": [changed]}
    body = world.bodies["ann@example.org"]
    assert "DE89…3000" in body and "GB82…5432" in body and "to this address" in body
    assert "http" not in body


def test_an_owner_gets_one_message_about_a_new_push_url(world: World) -> None:
    world.book.ok("SETTINGS SET web.url", '"https://old.test"')
    for name in ("a1", "a2"):
        world.book.ok("FOLLOWER PUSH", name, "TOKEN", hash_of(name))
    world.start()
    world.book.ok("SETTINGS SET web.url", '"https://new.test"')
    world.book.ok("~INGRESS https://new.test")
    for _ in range(3):
        world.miss(1, "b")
        world.wait()
    assert world.take() == {"ann": ["Please change the push URL of 2 services"]}
    assert world.bodies["ann"].count("replace https://old.test with https://new.test") == 2
    assert world.bodies["ann"].count("crontab -e") == 1

    # An edited line that fails is downtime, so the owner tests a copy first.
    before_the_edit = world.bodies["ann"].partition("crontab -e")[0]
    assert "run the copy" in before_the_edit and "keep the line as it is" in before_the_edit
    assert "--cacert ~/super-node-ca.pem" in before_the_edit  # the new URL may be a node's own port
