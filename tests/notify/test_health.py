"""The cluster knows whether mail works, and the most able notifier sends: with a clock moved by hand."""

from __future__ import annotations

from concurrent.futures import Future
from types import SimpleNamespace
from typing import Any

import pytest

from super_node.ledger.lineage import IN_MONGODB, Lineage, Successor
from super_node.ledger.measurement.unmeasured import DARK, Unmeasured
from super_node.notify.addresses import OPERATOR, Addresses, AddressRow
from super_node.notify.alerts import alerts_of
from super_node.notify.delivery import MailRefused, MailServerDown
from super_node.notify.mail_servers import CONNECTIONS, TEST_S
from super_node.notify.marks import LeaseLost, Marks
from super_node.notify.notifier import Notifier
from super_node.notify.server_check import try_mail_server
from super_node.operations.sender import SENDER_MARK, can_send_mail, mail_problems
from super_node.runtime.rules import NEWEST, Rules
from super_node.server.heartbeat_url import HeartbeatUrl
from super_node.settings import NotifySettings
from super_node.status.problems import Code, Problem
from tests.notify.test_logins import ANN, Office
from tests.notify.test_notifier import DAY_S, World
from tests.support.inboxes import MailServer, Webhook, inbox
from tests.support.policy import members_json, policy_json

SERVER, OTHER_SERVER = (f"mailto://127.0.0.1:{port}?from=fleet@example.org" for port in (1, 2))
HOOK = "json://127.0.0.1/ops"


class Post(Office):
    """down: the mail servers that reject the login. tests: how often a server was tested.

    not_relayed: the recipients that make the server's policy fail the test."""

    def __init__(self) -> None:
        super().__init__()
        self.down: set[str] = set()
        self.not_relayed: set[str] = set()
        self.tests = 0

    def run(self, server: str | None = SERVER, *rows: AddressRow, embedded: bool = False) -> Notifier:
        def prepare(run: Notifier) -> None:
            run.use(Addresses(rows).with_settings([HOOK], server))
            run.health.start_test = self._test
            run.health.is_embedded, run.health.follows_settings = embedded, True

        run = self.start(prepare)
        self.wait(10)
        return run

    def _test(self, url: str, recipients: list[str]) -> Future[None]:
        self.tests += 1
        future: Future[None] = Future()
        demands_login = isinstance(self.error, MailServerDown) and self.failing.intersection(recipients)
        if url in self.down or demands_login:
            future.set_exception(MailServerDown("535"))
        elif self.not_relayed.intersection(recipients):
            future.set_exception(MailRefused("454 4.7.1"))
        else:
            future.set_result(None)
        return future

    def codes(self) -> list[str]:
        settings: Any = SimpleNamespace(notify=self.settings)
        return [each.code for each in mail_problems(self.machine.ledger, settings, self.book.at_ms)]

    def works(self) -> bool:
        return can_send_mail(self.machine.ledger, self.book.at_ms)


@pytest.fixture
def post() -> Post:
    return Post()


def test_a_sender_is_missed_from_its_first_run_until_it_is_retired(post: Post) -> None:
    assert post.codes() == []
    post.run()
    with pytest.raises(LeaseLost):
        Marks(post, post.now).retire(keep_progress=False)
    post.runs.clear()
    post.wait(20)
    assert post.codes() == [] and not post.works()
    post.wait(20)
    assert post.codes() == ["no_sender"]
    Marks(post, post.now).retire(keep_progress=False)
    post.wait(100)
    assert post.codes() == []


@pytest.mark.slow
def test_a_healthy_day_sends_nothing(post: Post) -> None:
    post.run()
    post.wait(DAY_S, 30)
    assert (post.tried, post.codes(), post.works()) == ([], [], True)
    assert 90 < post.tests <= DAY_S / TEST_S + 1


def test_a_changed_password_and_its_repair_are_noticed_without_any_mail(post: Post) -> None:
    post.run()
    post.down = {SERVER}
    post.wait(int(TEST_S) + 100, 2)
    assert (post.codes(), post.works(), post.request_link()) == (["mail_failing"], False, 0)
    post.runs.clear()
    post.run()
    for _ in range(100):
        post.wait(1)
        assert post.codes() == ["mail_failing"], "a restart is no repair"
    post.down = set()
    post.wait(int(TEST_S) + 100, 2)
    assert post.take() == {HOOK: ["Email cannot be delivered", "Resolved: Email cannot be delivered"]}
    assert (post.codes(), post.works(), post.request_link()) == ([], True, 1)


def test_a_bad_address_stops_the_heartbeat_only_if_no_operator_can_be_alerted(post: Post) -> None:
    post.run()
    post.failing = {ANN}
    post.request_link()
    post.wait(200)
    assert ANN in post.tried and post.codes() == ["messages_failing"] and post.works()
    post.failing = set()
    post.wait(400)
    post.failing, post.troubles = {HOOK}, ["Disk: full"]
    post.wait(100)
    assert post.codes() == ["alerts_failing"] and not post.works()
    post.failing = set()
    post.wait(100)
    assert post.codes() == []


@pytest.mark.parametrize("server", [SERVER, None])
def test_a_standby_replaces_a_sender_that_cannot_send(post: Post, server: str | None) -> None:
    post.down = {SERVER}
    first, second = post.run(server), post.run(OTHER_SERVER)
    post.wait(10)
    assert post.works() and second.has_work and not first.has_work


@pytest.mark.slow
def test_the_lease_stays_when_no_notifier_can_send(post: Post) -> None:
    post.down = {SERVER}
    for _ in range(3):
        post.run(embedded=True)
    post.wait(3600, 2)
    assert post.machine.ledger.notices.lease.turn <= 3 and post.tests < 40
    assert post.take() == {HOOK: ["Email cannot be delivered"]}


def test_a_server_that_refuses_only_other_domains_does_not_pass_the_test(post: Post) -> None:
    post.run(), post.run()
    post.failing, post.error = {ANN}, MailServerDown("530")
    post.request_link()
    post.wait(60)
    for _ in range(600):
        post.wait(1)
        assert not post.works()
    assert post.take() == {HOOK: ["Email cannot be delivered"]}


def test_a_refused_test_is_blamed_on_the_server_until_it_is_repaired(post: Post) -> None:
    ops = "ops@example.net"
    post.failing, post.not_relayed, post.error = {ops}, {ops}, MailRefused("454 4.7.1")
    post.run(SERVER, AddressRow(2, OPERATOR, ops, False))
    post.wait(10)
    for _ in range(100):
        assert (post.codes(), post.works(), post.request_link()) == (["mail_failing"], False, 0)
        post.wait(20, 2)
    assert post.take() == {HOOK: ["Email cannot be delivered"]}
    assert post.tests < 15

    post.failing, post.not_relayed = set(), set()
    post.wait(int(TEST_S) + 100, 2)
    assert post.take() == {HOOK: ["Resolved: Email cannot be delivered"]}
    assert (post.codes(), post.works(), post.request_link()) == ([], True, 1)


def test_a_server_that_does_not_relay_still_alerts_an_operator_in_its_domain(post: Post) -> None:
    post.run(SERVER, AddressRow(2, OPERATOR, "ops@example.org", False))
    post.failing, post.not_relayed, post.error = {ANN}, {ANN}, MailRefused("454 4.7.1")
    post.request_link()
    post.wait(15)
    for _ in range(1000):
        assert (post.codes(), post.works()) == (["mail_failing"], False)
        post.wait(2)
    assert post.take()["ops@example.org"] == ["Email cannot be delivered"]


def test_the_test_names_an_owner_before_any_mail_is_due(post: Post) -> None:
    transfer(post)
    post.ask("FOLLOWER", "NOTIFY", "roof", "bob@example.net")
    post.not_relayed = {"bob@example.net"}
    post.run()
    post.wait(10)
    assert (post.codes(), post.tried) == (["mail_failing"], [])

    post.ask("FOLLOWER", "NOTIFY", "roof", "bob@example.org")
    post.wait(60)
    assert post.codes() == []


def test_a_rule_against_one_recipient_delays_nobody_else(post: Post) -> None:
    post.run()
    post.failing, post.error = {ANN}, MailRefused("554 5.7.1")
    post.request_link()
    for _ in range(200):
        post.wait(1)
        assert post.works()
    assert post.codes() == ["messages_failing"]

    post.ask("OWNER", "SET", "kim", "EMAIL", "kim@example.net")
    post.ask("OWNER", "SET", "kim", "ACCOUNT", "other:cash")
    post.wait(5)
    assert "kim@example.net" in post.take()


def test_a_notifier_that_loses_the_lease_while_it_alerts_reports_the_end(post: Post) -> None:
    post.run(embedded=True)
    post.troubles = ["Disk: full"]
    while not post.got:
        post.wait(1)
    post.troubles = []
    post.ask("NOTICE", "LEASE", "separate", "600000")
    post.wait(100)
    assert post.take() == {HOOK: ["Disk", "Resolved: Disk"]}


def test_a_separate_notifier_precedes_the_nodes_and_its_file_is_missed(post: Post) -> None:
    post.settings = NotifySettings(embedded=True, mail_server=SERVER, alerts=(HOOK,))
    node = post.run(embedded=True)
    separate = post.run(SERVER, AddressRow(2, OPERATOR, "ops@example.org", False))
    assert separate.has_work and not node.has_work and post.codes() == []
    separate.health.follows_settings = False
    post.wait()
    assert post.codes() == ["sender_ignores_settings"]
    del post.runs[separate]
    post.wait(25)
    assert post.works() and post.codes() == ["address_file_unused"]
    post.request_link()
    Marks(post, post.now).retire(keep_progress=True)
    post.wait(15)
    assert post.codes() == [] and [*post.take()] == [ANN]


def test_a_failing_alert_address_is_reported_to_the_others(post: Post) -> None:
    post.run(SERVER, AddressRow(2, OPERATOR, "ops@example.org", False))
    post.failing, post.troubles = {HOOK}, ["Disk: full"]
    post.wait(200)
    assert post.codes() == ["messages_failing"] and len(post.take()["ops@example.org"]) == 2
    post.failing = set()
    post.wait(400)
    assert post.codes() == []


def test_alert_addresses_need_a_notifier_that_reads_them(post: Post) -> None:
    post.settings = NotifySettings(alerts=(HOOK,))
    assert post.codes() == ["no_sender"]
    post.run().health.follows_settings = False
    post.wait()
    assert post.codes() == ["sender_ignores_settings"]


def test_embedded_mail_needs_a_server_and_somebody_to_alert(post: Post) -> None:
    post.settings = NotifySettings(embedded=True)
    assert post.codes() == ["no_sender"]
    post.run(None, embedded=True)
    assert post.codes() == ["no_mail_server", "no_alert_address"]
    post.ask("LOGIN", "ADD", "olga", "operator", "olga@example.org")
    assert post.codes() == ["no_mail_server"]


@pytest.mark.parametrize("value", ["x", "[]", '{"turn":"1"}', '{"x":' + "[" * 30_000], ids=len)
def test_an_invalid_mark_counts_as_none(post: Post, value: str) -> None:
    post.run()
    assert post.ask("NOTICE", "MARK", "1", SENDER_MARK, value) == 1
    assert post.codes() == [] and not post.works()


def test_a_login_link_overtakes_other_mail(post: Post) -> None:
    post.run()
    post.slow = {f"o{n}@example.org" for n in range(20)}
    for n, address in enumerate(post.slow):
        post.ask("OWNER", "SET", f"o{n}", "EMAIL", address)
        post.ask("OWNER", "SET", f"o{n}", "ACCOUNT", address)
    post.wait()
    post.request_link()
    post.wait()
    post.hanging.pop().set_result(None)
    post.wait(1)
    assert post.tried[CONNECTIONS:] == [ANN]


def test_an_open_problem_is_repeated_daily_with_its_current_cause() -> None:
    world = World()
    world.start()
    world.troubles = ["Disk: 900 MB"]
    world.wait(DAY_S // 2, 200)
    world.restart()
    world.wait(DAY_S // 2 - 100, 100)
    assert world.take() == {"ops": ["Disk"]}
    world.troubles = ["Disk: 5 MB"]
    world.wait(DAY_S + 600, 200)
    assert world.take() == {"ops": ["Reminder: Disk"] * 2} and "5 MB" in world.bodies["ops"]
    world.troubles = []
    world.wait(2 * DAY_S, 600)
    assert world.take() == {"ops": ["Resolved: Disk"]}


def test_a_problem_that_notices_announce_is_only_repeated() -> None:
    (alert,) = alerts_of([Problem(code=Code.UNMEASURED, text="text", fix="fix")])
    world = World()
    world.start()
    for world.troubles in ([f"{alert.name}: fix"], []):
        world.wait(DAY_S + 600, 200)
    assert world.take() == {"ops": [f"Reminder: {alert.name}"]}
    assert world.book.ledger.notices.marks.keys() == {"place", "sender", "sends moves"}


def test_an_election_makes_no_standby_repeat_an_alert() -> None:
    world = World()
    world.start()
    world.start()
    world.troubles = ["Disk: full"]
    for world.quorum, seconds in ((True, 70), (False, 6), (True, 70)):
        world.wait(seconds)
    assert world.take() == {"ops": ["Disk"]}


def test_a_mail_server_is_tested_without_a_mail() -> None:
    with inbox(MailServer) as server:
        server.password = "right"
        try_mail_server(server.url("right"), None)
        for url in (server.url("mistaken"), f"mailto://{server.at}?from=a@example.org", "mailto://"):
            with pytest.raises(MailServerDown) as caught:
                try_mail_server(url, None)
            assert "mistaken" not in str(caught.value)
    assert server.got == []


@pytest.mark.parametrize("fault", ["password", "notifier", "quorum", "role", "unmeasured", "superseded"])
def test_the_heartbeat_stops_at_a_fault(post: Post, fault: str, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    with inbox(Webhook) as hook:
        status = SimpleNamespace(
            role="leader", leader_id=1, has_quorum=True, is_paused=False, node_id=1, term=1, label=str
        )
        settings = SimpleNamespace(notify=NotifySettings(heartbeat_url=f"http://{hook.at}/token"))
        node: Any = SimpleNamespace(
            machine=post.machine, status=lambda: status, current_settings=lambda: settings
        )
        heartbeat = HeartbeatUrl(node)

        def requests_in(seconds: int) -> int:
            hook.got.clear()
            for _ in range(0, seconds, 5):
                post.wait(5, 5)
                heartbeat.poll(post.now())
            return len(hook.got)

        assert requests_in(60) == 0
        post.run()
        working = settings.notify
        settings.notify = NotifySettings(heartbeat_url=f"https://{hook.at}/token")
        assert requests_in(120) == 0 and [each.code for each in heartbeat.problems()] == ["heartbeat_failing"]
        settings.notify = working
        assert requests_in(180) == 3 and not heartbeat.problems()
        status.has_quorum = fault != "quorum"
        if fault == "password":
            post.down = {SERVER}
            post.wait(int(TEST_S), 5)
        elif fault == "notifier":
            post.runs.clear()
        elif fault == "role":
            status.role = "follower"
        elif fault == "superseded":
            post.machine.ledger.lineage = Lineage(successor=Successor("new", 0, IN_MONGODB))
        elif fault == "unmeasured":
            post.machine.ledger.notices.unmeasured[DARK] = Unmeasured(turns=3, services=9, probed=9)
        assert requests_in(180) == 0
    assert "heartbeat_url" in caplog.text and "token" not in caplog.text


def transfer(post: Post) -> None:
    post.ask("~TERM", "1", policy_json().decode(), members_json("node-1").decode())
    for owner in ("kim", "lee"):
        post.ask("OWNER", "SET", owner, "NAME", owner.title(), "EMAIL", "shared@example.org")
        post.ask("FOLLOWER", "SET", "roof", "ENROLL", "OWNER", owner)


def test_a_transfer_names_the_owners_of_a_shared_mailbox(post: Post) -> None:
    post.run()
    transfer(post)
    post.wait(30)
    mail = str([each.body for _, each in post.got])
    assert "Kim: roof was transferred from you" in mail and "Lee: roof was transferred to you" in mail


@pytest.mark.parametrize(("rules", "is_kept"), [(Rules.ALL_NOTICE_KINDS - 1, False), (NEWEST, True)])
def test_a_lease_of_0_10_suppresses_newer_kinds_only_in_old_logs(
    post: Post, rules: int, is_kept: bool
) -> None:
    post.machine.rules = rules
    post.ask("NOTICE", "LEASE", "old", "15000")
    before = post.machine.ledger.notices.newest
    transfer(post)
    assert (post.machine.ledger.notices.newest > before) == is_kept


def test_a_corrected_password_is_not_followed_by_a_mail_that_mail_fails(post: Post) -> None:
    post.down, post.failing, post.error = {SERVER}, {ANN}, MailServerDown("535")
    run = post.run()
    run.use(Addresses(()).with_settings([HOOK, ANN], SERVER))
    post.wait(200)
    assert post.take() == {HOOK: ["Email cannot be delivered"]}
    post.failing = set()
    run.use(Addresses(()).with_settings([HOOK, ANN], SERVER.replace("//", "//fleet:right@")))
    post.wait(200)
    assert post.take() == {HOOK: ["Resolved: Email cannot be delivered"]}
