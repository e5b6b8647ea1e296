"""What the HTTP port tells from MongoDB, and that nobody waits for it but who asks."""

from __future__ import annotations

import io
import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import openpyxl
import pytest

from super_node.database.report import DAY, FollowerRecord, Records, ReportError
from super_node.settings import DatabaseSettings
from super_node.web.pages import Page
from super_node.web.site import Site
from tests.database.test_report import TODAY, Story
from tests.ledger.findings_support import allow_maintenance, check, judge
from tests.ledger.periods_support import finish, pay
from tests.ledger.test_former_owners import with_history
from tests.support.mongodb import new_server
from tests.support.ports import free_port
from tests.support.waiting import eventually
from tests.web.conftest import Serve
from tests.web.served_ledger import SECRET, USERS, ServedLedger
from tests.web.web_support import answer, get, status

pytestmark = pytest.mark.time_machine(TODAY + DAY / 2)


def ask(uri: str, database: str, path: str, query: str = "") -> Page:
    """The page at /api/v1/ + path, with MongoDB at that URI."""
    records = Records(DatabaseSettings(uri=uri, name=database), "test")
    found = answer(Site(status, records=records), f"/api/v1/{path}?{query}")
    records.close()
    return found


def test_an_owner_s_login_gets_only_its_own_time(server: Any, client: Any, name: str, tmp_path: Path) -> None:
    story = Story(client, name)
    book = story.book
    book.at_ms = int(TODAY.timestamp() * 1000)
    with_history(book)
    book.do("REWARD CLAIM", "a", 1, "anns-last-bill")
    book.at_ms += 5000
    finish(book)
    assert pay(book, "anns-payout", 1)
    judge(book, a="???")
    book.do("REWARD ADJUST", "a", 5, "bobs-reason", "t-2")
    story.write()
    users = USERS + f"user bob on >{SECRET} ~owner:bob +@followers +@rewards +fleet|audit"
    with closing(Records(DatabaseSettings(uri=server.uri, name=name), "test")) as records:
        served = ServedLedger(book, tmp_path, users, records)
        for path in ("records/a", "turns/a", "followers/a", "audit/a", "audit"):
            assert "anns-" in str(served.json(path, "admin")) and "anns-" not in str(served.json(path, "bob"))
        record = served.json("records/a", "bob")
        assert ([each["reason"] for each in record["adjustments"]], record["periods"]) == (
            ["bobs-reason"],
            [],
        )
        assert len(served.json("turns/a", "bob")["turns"]) == 1
        assert served.get("/api/v1/records/a", "ann").code == 403
    assert ServedLedger(book, tmp_path, users).json("records/a", "bob")["error"]


def test_rewards_of_days_that_are_over(server: Any, client: Any, name: str) -> None:
    story = Story(client, name)
    story.book.join("a", "-1")
    story.day(TODAY - 2 * DAY, "a", "-1")
    story.day(TODAY - DAY, "a")
    story.write()
    day = f"{TODAY - 2 * DAY:%Y-%m-%d}"
    usual = ask(server.uri, name, "rewards.csv", f"from={day}&to={day}").body.decode().splitlines()
    assert usual[0].endswith(",claimed,closing") and usual[1] == "-1,4,4,0,0,0,100.0,0,40,0,0,0,40"
    page = ask(server.uri, name, "rewards.csv", f"from={day}&to={day}&all_columns=yes")
    assert page.code == 200 and dict(page.headers)["Content-Disposition"].count(day) == 2
    head, first, *more = page.body.decode().splitlines()
    assert head == (
        "follower,turns,answered,missed,excused,banned_s,uptime_percent,"
        "opening,earned,penalties,adjusted,claimed,closing,"
        "up_s,down_s,maintenance_s,unmeasured_s,unmeasured_percent,uptime_basis"
    )
    assert first == "-1,4,4,0,0,0,100.0,0,40,0,0,0,40,8.0,0.0,0.0,86392.0,99.99,time" and len(more) == 2

    named = ask(server.uri, name, "rewards.csv", f"from={day}&to={day}&members=no").body.decode()
    assert [line.partition(",")[0] for line in named.splitlines()] == ["follower", "-1", "a"]
    assert ask(server.uri, name, "rewards.csv", f"from={day}&to={day}&members=").code == 400
    page = ask(server.uri, name, "rewards.xlsx", f"from={day}&to={day}&members=no")
    assert page.code == 200 and dict(page.headers)["Content-Disposition"].endswith('.xlsx"')
    table, notes = openpyxl.load_workbook(io.BytesIO(page.body)).worksheets
    assert [row[0] for row in table.values] == ["follower", "-1", "a"]
    assert ("period", f"{day} to {day} UTC") in notes.values and ("closing", 80) in notes.values

    # Yesterday's last turns may not be in MongoDB yet.
    missing = ask(server.uri, name, "rewards.csv", f"from={day}")
    assert missing.code == 503 and b"try again later" in missing.body
    for wrong in ("from=2026-13-01", "to=x"):
        assert ask(server.uri, name, "rewards.csv", wrong).code == 400, wrong
    for never in ("to=9999-12-31", "from=2026-11-02&to=2026-11-01"):
        assert ask(server.uri, name, "rewards.csv", never).code == 404, never
    assert ask(server.uri, name, "rewards.csv", "from=0001-01-01&to=0001-01-01").body.count(b"\n") == 1


def test_the_record_of_a_follower(server: Any, client: Any, name: str) -> None:
    story = Story(client, name)
    story.book.join("a")
    story.day(TODAY, "a")
    story.book.do("REWARD ADJUST", "a", 9, "our switch", "ticket")
    story.write()
    found = json.loads(ask(server.uri, name, "records/a").body)
    assert [(each["days"], each["points"], each["answered"]) for each in found["periods"]] == [
        *((days, 49, 4) for days in (1, 7, 30)),
    ]
    assert [(each["id"], each["reason"]) for each in found["adjustments"]] == [("ticket", "our switch")]
    assert found["problem"] is None and found["bans"] == found["claims"] == []


def test_a_claim_says_what_became_of_its_payout(server: Any, client: Any, name: str) -> None:
    story = Story(client, name)
    story.book.join("a")
    for payout in ("paid", "undone", "due"):
        story.day(TODAY, "a")
        story.book.do("REWARD PAYOUT", payout, 0)
    story.book.ok("REWARD PAID", "paid")
    paid_at = story.book.at_ms
    story.book.do("REWARD UNDO", "undone", 0)
    story.book.do("REWARD CLAIM", "a", 5, "own")
    story.book.do("REWARD CLAIM", "a", 1, "settled")
    settled_at = story.book.do("REWARD SETTLE", "a", "settled")
    story.book.do("REWARD CLAIM", "a", 999, "rejected")
    story.write()
    claims = {each["id"]: each for each in json.loads(ask(server.uri, name, "records/a").body)["claims"]}
    assert claims.pop("rejected")["state"] is None
    in_ledger = json.loads(story.book.read("~CLAIMS", 999, 99))["claims"]
    for found in (claims.values(), [each for each in in_ledger if each["follower"] == "a"]):
        assert {each["id"]: (each["state"], each["paid_at"]) for each in found} == {
            **dict.fromkeys(("own", "due"), ("waiting", None)),
            **dict.fromkeys(("undone", "undone (undone)"), ("undone", None)),
            "paid": ("paid", paid_at),
            "settled": ("paid", settled_at),
        }
    del claims["settled"]
    own, undo = claims.pop("own"), claims.pop("undone (undone)")
    assert (own["payout"], own["paid_at"]) == ("", None)
    assert undo["payout"] == "undone" and undo["amount"] == -claims["undone"]["amount"]
    assert {key: (each["paid_at"], each["undone_at"]) for key, each in claims.items()} == {
        "paid": (paid_at, None),
        "undone": (None, paid_at),
        "due": (None, None),
    }


def test_all_turns_of_a_follower_page_by_page(server: Any, client: Any, name: str) -> None:
    """In the words in which the ledger tells the last ones."""
    story = Story(client, name)
    story.book.join("a", "b")
    story.day(TODAY, "a", rounds=2)
    story.book.round("node-1", "a", excused=1)
    story.book.round("node-1", "a", "b")
    story.write()
    told = json.loads(story.book.read("~FOLLOWER", "b"))["history"]
    assert {each["outcome"] for each in told} == {"hit", "missed", "excused"}
    found, query = [], "count=2"
    while query:
        page = json.loads(ask(server.uri, name, "turns/b", query).body)
        assert page["problem"] is None and 1 <= len(page["turns"]) <= 2
        found += page["turns"]
        query = page["before"] and f"count=2&before={page['before']}"
    assert found == told


def test_mongodb_says_why_of_the_turns_for_which_the_ledger_does_not(
    server: Any, client: Any, name: str
) -> None:
    story = Story(client, name)
    book = story.book
    story.day(TODAY, rounds=1)
    check(book, "a")
    allow_maintenance(book)
    book.ok("FOLLOWER AWAY", "a", "now", 1, "new disks")
    for seen in ("???", "rr+", "+??", *["+r+"] * 9):
        judge(book, a=seen)
    story.write()
    told = json.loads(book.read("~FOLLOWER", "a"))["history"]
    found = json.loads(ask(server.uri, name, "turns/a").body)["turns"]
    assert found[:10] == told[:10] and all(each["why"] for each in found)
    assert told[10]["why"] is None and [each["code"] for each in found[10]["seen"]] == [
        "refused",
        "refused",
        "status",
    ]
    assert told[11]["excuse"] == found[11]["excuse"] == "maintenance: new disks"


@pytest.mark.slow
def test_without_mongodb_a_page_says_so(name: str) -> None:
    uri = f"mongodb://127.0.0.1:{free_port()}/?serverSelectionTimeoutMS=100"
    found = json.loads(ask(uri, name, "records/a").body)
    assert "does not respond" in found["problem"] and found["periods"] == []
    found = json.loads(ask(uri, name, "turns/a").body)
    assert "does not respond" in found["problem"] and found["turns"] == []
    refused = ask(uri, name, "rewards.csv")
    assert refused.code == 503 and b"127.0.0.1" not in refused.body


def test_no_page_shows_the_ledger_of_another_cluster(server: Any, client: Any, name: str) -> None:
    story = Story(client, name, "other")
    story.book.join("a")
    story.day(TODAY, "a")
    story.write()
    for path, shown in (("records/a", "periods"), ("turns/a", "turns")):
        found = json.loads(ask(server.uri, name, path).body)
        assert "of the cluster other" in found["problem"] and found[shown] == []
    refused = ask(server.uri, name, "rewards.csv")
    assert refused.code == 503 and b"of the cluster other" in refused.body


@pytest.mark.process
def test_a_refused_login_is_not_told_as_silence(tmp_path: Path) -> None:
    with new_server(tmp_path / "mongo", options=["--auth"]) as server:
        uri = server.uri.replace("://", "://joe:hunter2@")
        problem = json.loads(ask(uri, "ledger", "records/a").body)["problem"]
        assert "rejects" in problem and "127.0.0.1" not in problem
        with closing(Records(DatabaseSettings(uri=uri), "test")) as records:
            for _ in range(2):
                with pytest.raises(ReportError, match="correct user, password"):
                    records.turns("a", 1, 1)


class HangingRecords(Records):
    """MongoDB, when it takes connections and does not answer."""

    def __init__(self) -> None:
        super().__init__(DatabaseSettings())
        self.asked = threading.Semaphore(0)
        self.ends = threading.Event()

    def record(self, *_: Any) -> Any:
        self.asked.release()
        self.ends.wait(30)
        return FollowerRecord([], {})


@pytest.fixture
def records() -> Iterator[HangingRecords]:
    made = HangingRecords()
    yield made
    made.ends.set()


def test_who_waits_for_mongodb_holds_up_nobody(serve: Serve, records: HangingRecords) -> None:
    made = serve(records=records)
    with ThreadPoolExecutor(4) as pool:
        waiting = [pool.submit(get, made, "/api/v1/records/a") for _ in range(4)]
        for _ in waiting:
            assert records.asked.acquire(timeout=20)
        assert get(made) == (200, b"live\n")
        code, answer = get(made, "/api/v1/records/a")
        assert code == 503 and b"BUSY" in answer
        records.ends.set()
        assert [each.result()[0] for each in waiting] == [200] * 4
    assert eventually(lambda: get(made, "/api/v1/records/a")[0] == 200, "a free thread", 10)
