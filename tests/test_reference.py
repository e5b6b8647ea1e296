"""docs/reference/ is current, and its descriptions match what a running cluster returns and stores."""

from __future__ import annotations

import ast
import json
import os
import re
import subprocess
import sys
import time
import urllib.request
from collections import defaultdict
from collections.abc import Iterator
from datetime import datetime
from itertools import count, cycle
from pathlib import Path
from typing import Any
from unittest import mock

import hiredis
import msgspec
import pytest
import yaml
from bson import Int64
from prometheus_client.parser import text_string_to_metric_families

from docs.generate import configuration, http_api
from docs.generate.commands import INTERNAL_PAGE, OWN, USERS_PAGE, is_own
from docs.generate.fields import DATA, Fields, of_entry
from docs.generate.markdown import anchor
from docs.generate.pages import FOLDER, PAGES, text_of
from super_node import RaftNode
from super_node.commands import COMMANDS, Error
from super_node.database import documents
from super_node.database.client import new_client
from super_node.database.report import FollowerReport
from super_node.database.writer import LedgerWriter
from super_node.ledger.enrollment.owners import Address
from super_node.ledger.money import journal
from super_node.ledger.money.bank_lines import BankLine
from super_node.ledger.money.book_replies import Recipient
from super_node.ledger.money.payments import BackPay, ResultPage, Share
from super_node.ledger.money.period_commands import PlannedPeriod
from super_node.ledger.money.plans import PlanFile
from super_node.ledger.outbox import DayRow
from super_node.ledger.views.board import Board, Summary
from super_node.ledger_client import LedgerClient
from super_node.machine import sessions
from super_node.pay import record
from super_node.pay.calendar import period_at
from super_node.pay.compute import Payee, PayoutResult, compute
from super_node.pay.plan import Plan
from super_node.pay.record import PeriodInfo
from super_node.raft.application import sessions as session_table
from super_node.raft.settings.values import all_keys
from super_node.runtime.program import ROOT
from super_node.runtime.rules import Rules
from super_node.settings import Settings
from super_node.status import NodeStatus
from super_node.web import pages
from super_node.web.earnings import EarningsReader
from super_node.web.metric_table import METRICS, PREFIX
from super_node.web.reader import WorkerAsker
from tests.ledger.ledger_driver import Driver
from tests.ledger.test_daily import at_midnight, hours
from tests.support.documents import reward_document
from tests.support.local_cluster import DAILY, SLOW_POLICY, LocalCluster
from tests.support.loop import loop_of
from tests.support.mongodb import need_mongod
from tests.support.nodes import Nodes, through
from tests.support.waiting import eventually


@pytest.mark.parametrize("name", PAGES)
def test_the_page_is_current(name: str) -> None:
    is_current = (FOLDER / name).read_text(encoding="utf-8") == text_of(name)
    assert is_current, f"docs/reference/{name} is stale: run `make reference`"


@pytest.mark.process
def test_the_pages_do_not_depend_on_the_environment(tmp_path: Path) -> None:
    program = "import json; from docs.generate.pages import *; print(json.dumps([*map(text_of, PAGES)]))"
    variables = {"SUPER_NODE_CONFIG": "other.yaml", "SUPER_NODE_REWARDS__REWARD": "7", "COLUMNS": "30"}
    environment = os.environ | variables | {"PYTHONPATH": str(ROOT)}
    printed = subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, env=environment)
    assert json.loads(printed) == [*map(text_of, PAGES)]


def test_every_command_is_described_once() -> None:
    names = sorted(name.decode() for name in COMMANDS)
    assert sorted(DATA["commands"]) == [name for name in names if is_own(name)]


@pytest.mark.parametrize("name", PAGES)
def test_the_page_names_no_release(name: str) -> None:
    assert re.findall(r"(?<![\d.])0\.[1-9]\d*\.\d+(?!\.?\d)", text_of(name)) == []


def test_every_command_is_on_exactly_one_page() -> None:
    text = text_of(USERS_PAGE) + text_of(INTERNAL_PAGE)
    text = text.replace("`", "").replace(r"\|", "|")
    for command in COMMANDS.values():
        name = command.name.decode()
        section_or_row = f"\n### {name}\n" if is_own(name) else f"\n| {command.use} | "
        assert text.count(section_or_row) == 1, name


def test_the_sender_decides_the_page_of_a_command() -> None:
    assert "### FOLLOWER CHECK\n" in text_of(USERS_PAGE)
    assert "### PERIOD COMMIT\n" in text_of(INTERNAL_PAGE)


@pytest.mark.parametrize("page", [USERS_PAGE, INTERNAL_PAGE])
@pytest.mark.parametrize("entry", [{}, {"sent by": "user"}])
def test_a_command_has_no_default_page(
    page: str, entry: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(DATA["commands"], "FLEET LIST", entry)
    with pytest.raises(LookupError, match="FLEET LIST `sent by"):
        text_of(page)


def test_no_command_inherits_its_page_through_a_yaml_alias() -> None:
    source = (ROOT / "docs/generate/fields.yaml").read_text(encoding="utf-8")
    assert source.count("\n    sent by: ") == len(DATA["commands"])


def test_the_command_reference_has_one_anchor_for_every_command_and_group() -> None:
    text = text_of(USERS_PAGE)
    anchors = [anchor(heading) for heading in re.findall(r"(?m)^#+ (.*)", text)]
    anchors += re.findall(r'<a id="(.*?)">', text)
    for heading in (*DATA["commands"], *OWN.values()):
        assert anchors.count(anchor(heading)) == 1, heading


def test_every_key_of_config_yaml_has_a_comment_of_one_or_two_lines() -> None:
    comments = configuration.comments()
    assert comments.keys() == all_keys(Settings).keys() - {""}

    fix = "move the details to `configuration` in docs/generate/fields.yaml"
    for key, lines in comments.items():
        assert lines, f"{key} has no comment"
        assert len(lines) <= 2, f"{key}: {fix}"
        assert max(map(len, lines)) <= 120, f"{key}: {fix}"


def test_the_configuration_reference_continues_each_comment_with_its_details() -> None:
    text = text_of("configuration.md")
    comments = configuration.comments()
    for key, details in DATA["configuration"].items():
        assert " ".join([*comments[key], details]) in text, key


def test_only_attributes_of_node_status_are_described() -> None:
    assert DATA["NodeStatus"].keys() <= set(dir(NodeStatus))


def test_the_columns_of_the_report_are_described_in_their_order() -> None:
    assert [*of_entry(DATA["outputs"]["rewards"])] == [*FollowerReport._fields, "points"]
    columns = http_api.OPERATIONS["/api/v1/rewards.csv"]["description"].partition(".")[0]
    assert tuple(re.findall(r"`(\w+)`", columns)) == FollowerReport._fields


@pytest.mark.slow
def test_the_error_codes_are_those_in_the_source() -> None:
    makers = ("Error", "RefusedError", "super().__new__", "Unavailable", "Busy", "Indeterminate")
    found = set()
    for file in (file for top in ("super_node", "raft", "database") for file in (ROOT / top).rglob("*.py")):
        source = file.read_text(encoding="utf-8")
        for call in ast.walk(ast.parse(source if re.search(r"\b(Refused)?Error\(|__new__", source) else "")):
            is_call = isinstance(call, ast.Call)
            if is_call and ast.unparse(call.func) in makers:
                found.update(re.findall(r"""[( ]f?['"]([A-Z]{3,}) """, ast.unparse(call))[:1])
    assert found == DATA["errors"].keys()  # SessionRefused passes only between nodes
    assert all(each.get("errors", {}).keys() <= found for each in DATA["commands"].values())


def test_the_session_errors_are_those_in_the_source() -> None:
    values = [*vars(sessions).values(), *vars(session_table).values()]
    errors = [value for value in values if isinstance(value, Error)]
    starts = [next((start for start in DATA["session errors"] if e.startswith(start)), e) for e in errors]
    assert set(starts) == DATA["session errors"].keys()


# --- Against a running cluster ---
# These tests run alone: the nodes must keep up with intervals of 400 ms, and some replies appear only once.


def as_json(value: object) -> str:
    return msgspec.json.encode(value).decode()


# Sent again and again until every documented field and error has appeared. `quiet` never reports, `spammer`
# is banned and pardoned, `banned` stays banned, `old` is retired, and the check of `web` always fails.
SCENARIO = """
FOLLOWER JOIN w 2.0 / FOLLOWER JOIN quiet 1.0
FOLLOWER JOIN spammer 1.0 / FOLLOWER REPORT spammer 999999 a / FOLLOWER PARDON spammer reason
FOLLOWER JOIN banned 1.0 / FOLLOWER REPORT banned 999999 a / FOLLOWER JOIN gone 1.0 / FOLLOWER LEAVE gone
FOLLOWER CHECK web {url} STATUS 418 TEXT a WITHIN 100 / FOLLOWER WEIGHT web 2 / FOLLOWER PARDON web reason
FOLLOWER CHECK tls https://127.0.0.1:{port} CERT 1 / FOLLOWER CHECK no OFF / FOLLOWER PARDON quiet reason
FOLLOWER CHECK rpc {url} BODY a HEADER a b JSON a == 1 FRESH a 1 PEERS b REDIRECTS 1 / FOLLOWER INFO rpc
FOLLOWER CHECK ws wss://a CONNECT 127.0.0.1:{port} SEND a SEND b TEXT a TEXT b INSECURE AGE a 1 AND {url}
FOLLOWER CHECK set {url} STATUS 2xx JSON a == 1 JSON b == 1 FRESH a 1 PEERS a / FOLLOWER INFO set
FOLLOWER CHECK pin tls://{{secret:127.0.0.1}}:{port} PIN AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=
FOLLOWER INFO ws / FOLLOWER INFO pin
FOLLOWER JOIN old 1.0 / FOLLOWER INFO old / FOLLOWER RETIRE old / FOLLOWER RETIRE no
FOLLOWER AWAY w +3600 60 a / FOLLOWER AWAY gone now 1 a
FOLLOWER AWAY banned now 60 a / FOLLOWER BACK banned / FOLLOWER NOTIFY w a@example.org DAILY
FOLLOWER INFO w / FOLLOWER INFO web / FOLLOWER INFO tls / FOLLOWER INFO banned / FOLLOWER LIST
REWARD ADJUST w 100 reason a{round} / REWARD CLAIM w 1 c{round} / REWARD CLAIM gone 999 c / REWARD BALANCE w
REWARD UNPAID / REWARD UNPAID no a / REWARD UNPAID w no / REWARD SETTLE w c{round} / REWARD SETTLE no a
REWARD SETTLE w no
REWARD HISTORY web / REWARD TOP / REWARD PAYOUTS / INTERVAL CURRENT
INTERVAL SHOW 1 / NOTICE LIST 0 / NOTICE FOLLOWERS 0 / NOTICE LEASE run 9 / NOTICE MARK 1 a b / NOTICE MARKS 0
NOTICE OFFER run 9 1
NOTICE DOWNTIME 0 / NOTICE WARN 2020-01 no 1000 90
RAFT INFO / RAFT LEADER / RAFT MEMBERS / RAFT DIGEST / RAFT BACKUP OPEN / ONCE s 0 GET a
FOLLOWER REPORT no 1 a / FOLLOWER LEAVE no / FOLLOWER INFO no / FOLLOWER WEIGHT no 1
FOLLOWER BACK no / FOLLOWER PARDON no a / FOLLOWER NOTIFY no OFF / REWARD BALANCE no / REWARD HISTORY no
FOLLOWER AWAY no now 1 a / REWARD CLAIM no 1 a / REWARD ADJUST no 1 a a
FLEET TEST {url} / FLEET TEST no / FLEET LIST / OWNER LIST / FLEET AUDIT / FOLLOWER AUDIT w
FOLLOWER AUDIT no / FLEET TESTALL a CHECK {url} / FLEET TESTALL no
FLEET POST a title text / FLEET POST b title text / FLEET UNPOST b / FLEET POSTS
OWNER SET a EMAIL a{round}@example.org / OWNER SET b / FOLLOWER SET tls OWNER a / FOLLOWER SET no GROUP g
FLEET APPLY other OWNER SET b / FLEET LEASE run 9 / FLEET APPLY run FOLLOWER SET tls OWNER b GROUP g
FLEET EDIT run OWNER SET wrong / FLEET UNDO run OWNER REMOVE wrong / OWNER REMOVE wrong / OWNER REMOVE no
FLEET EDIT other OWNER SET b / FLEET UNDO other OWNER SET b / FLEET EDIT a GET a / FLEET UNDO a GET a
FLEET ANNOUNCE c +1d 1h a FOLLOWER tls
FLEET ANNOUNCE a +1d 1h a WEEKLY UTC / FLEET ANNOUNCE b +1d 1h a GROUP g / FLEET WINDOWS / FLEET CANCEL b
FLEET EXCUSE e{round} -1s now a FOLLOWER banned / FLEET EXCUSE no -1s now a FOLLOWER no / FLEET APPLY a GET a
FLEET EXCUSE w{round} -1s now a FOLLOWER gone
FLEET CORRECT k{round} tls 2026-01 a WEIGHT 2 / FLEET CORRECT k no 2026-01 a ENROLLED / FLEET CORRECTIONS 0
FLEET PREVIEW 2026-01 [] / FLEET WITHDRAW w{round} gone a / FLEET WITHDRAW k no a
FLEET CORRECT o{round} tls 2026-01 a WEIGHT 2 ONWARD
FLEET REVERT o{round} tls a / FLEET REVERT k no a / PERIOD PREVIEW [] [] [] / PERIOD EDITS 2026-01 0
FLEET RECORDS k{round} 0
PERIOD LIST / PERIOD SHARES 2026-01 0 OUTAGES FULL / {payout} / REWARD START p 1 all run
FOLLOWER SET web OWNER b / FOLLOWER OUTAGES web / FOLLOWER OUTAGES no / NOTICE CONTEXT web / MONEY ENTRIES 0 a
MONEY DOUBTS 0
MONEY IDS
MONEY REJECTIONS 0 / NOTICE HEALTH 0 / NOTICE DETAILS 1
REQUEST DISPUTE d{round} web -1h now a / REQUEST REJECT d{round} a / REQUEST URL u web {url}a
REQUEST WITHDRAW u / REQUEST ACCOUNT a b b@example.org B / REQUEST ACCEPT a / REQUEST LIST 0
LOGIN ADD u other u@example.org / LOGIN INVITE u / LOGIN REVOKE u / LOGIN RESTORE u / LOGIN LIST 0
LOGIN ADD r auditor r@example.org on / LOGIN ROLE r treasurer on
LOGIN LINK u 0000000000000000000000000000000000000000000000000000000000000000 60
NOTICE WORK / NOTICE INVITE u 0000000000000000000000000000000000000000000000000000000000000000 u@example.org
NOTICE LINK u 0000000000000000000000000000000000000000000000000000000000000000 u@example.org
FOLLOWER PUSH rpc TOKEN 0000000000000000000000000000000000000000000000000000000000000000
FOLLOWER PUSH no OFF / NOTICE FAILING 0 / FOLLOWER SET tls OWNER a / NOTICE PAYMENTS 0 p
SETTINGS SET web.public true / SETTINGS SHOW / SETTINGS SECRETS / LOGIN PROPOSALS / LOGIN DECIDE 1 REJECT
NODE SITE 1 Bern / NODE SITES / NODE OVERRULE a
NODE INVITE abababababababababababababababababababababababababababababababab 60 0
MONEY PAGE p 0 / PLAN SHOW 2026-01 / MONEY BOOK / MONEY PAYOUT p / MONEY APPROVE p a / {export}
MONEY SENT {payment} {now} / REWARD SENT p {now} / MONEY REOPEN {payment} a
MONEY CONFIRM {payment} / MONEY REOPEN {payment} a / OWNER SET left / OWNER UNSETTLED left / OWNER ERASE left
MONEY CONFIRM {payment} / MONEY RETURN {payment} a / MONEY CONFIRM {payment} a / MONEY BANK {lines}
MONEY ADJUST a 2 EUR a a{round} / MONEY MOVE a b 1 EUR a m{round} / MONEY OWED o {plan} run / REWARD UNDO o 0
MONEY BALANCES 0 / MONEY PAYMENTS 0 / MONEY FIND {payment} / MONEY FIND {too_many} / MONEY JOURNAL 0
PERIOD GAPS / PERIOD BEFORE 2026-01 / PERIOD BEFORE 1999-01 / REWARD BEFORE o / MONEY TOKEN p a
"""
FOLLOWERS = ("w", "web", "tls", "rpc", "ws", "set", "pin", "gone", "banned", "spammer", "old")
PLAN = Plan(currency="EUR", decimals=0, pool="9", basis="points", min_measured_percent=0)
ACCOUNT = "a@example.org"
SET_PLAN = f"PLAN SET 2026-01 {as_json(PlanFile(plan=as_json(PLAN)))}"
# These need a membership change, a fault or a users file, which the scenario does not have.
NOT_PROVOKED = {
    *("projection: rewrite_index", "projection: ignored_ttl_days"),  # tests/database/test_projector.py
    "NODE OVERRULE: OK",  # tests/ledger/test_lineage.py
    *(f"RAFT {word}: OK" for word in ("ADD", "PROMOTE", "REMOVE", "TRANSFER")),
    *("RAFT SNAPSHOT: ERR", "RAFT BACKUP: BUSY", "FLEET TEST: BUSY", "MONEY APPROVE: OK"),
    "FLEET TESTALL: BUSY",
    "GET /api/v1/followers/{id}: address",
}

JSON_TYPES = {bool: "boolean", int: "integer", float: "number", str: "string", list: "array", dict: "object"}
BSON_TYPES = JSON_TYPES | {int: "int32", Int64: "int64", float: "double", datetime: "date", bytes: "binary"}


class Comparison:
    """Collects real values, and compares them with the documented fields in both directions."""

    def __init__(self) -> None:
        self.documented: dict[str, Fields] = {}
        self.seen: dict[str, set[str]] = defaultdict(set)
        self.wrong: set[str] = set()

    def add(self, place: str, path: str, value: Any, types: dict[type, str] = JSON_TYPES) -> None:
        """Note a value and its nested fields. The path "" is a whole reply or document."""
        path = path.replace("check.also[].", "check.").replace("check.more_json[].", "check.json.")  # alike
        if path:
            self.seen[place].add(path)
            field, kind = self.documented[place].get(path), "null" if value is None else types[type(value)]
            if field is not None and field.types == ("any",):
                return
            if field is None or not {kind, f"`{value}`"} & set(field.types):
                self.wrong.add(f"{place}: {path} is {kind}, documented as {field and field.types}")
        if isinstance(value, dict):
            for name, each in value.items():
                self.add(
                    place, f"{path}.{re.sub(r'(?<![a-z0-9])[0-9]+$', 'ID', name)}".lstrip("."), each, types
                )
        elif isinstance(value, list):
            for item in filter(lambda each: isinstance(each, dict), value):
                for name, each in item.items():
                    self.add(place, f"{path}[].{name}", each, types)

    def add_reply(self, command: str, reply: Any) -> None:
        if str(reply).split()[0] in ("CLUSTERDOWN", "INDETERMINATE"):  # possible for any command
            return
        shape = DATA["commands"][command].get("reply", "")
        if isinstance(reply, hiredis.ReplyError):
            self.seen[command].add(str(reply).split()[0])
        elif shape == "lines":
            for name, text in re.findall(r"(\w+):(.*)\r\n", reply):
                is_text = name in ("voters", "learners", "silent") or not text.isdigit()
                self.add(command, "", {name: text if is_text else int(text)})
        elif shape.startswith("OK"):
            words = [int(word) if word.isdigit() else word for word in reply.split()]
            self._add_shaped(command, shape.split(), words)
        else:
            self._add_shaped(command, yaml.safe_load(shape), reply)

    def _add_shaped(self, command: str, shape: Any, value: Any) -> None:
        if isinstance(shape, list):
            parts = zip(cycle(shape[:-1]), value) if shape[-1] == "..." else zip(shape, value, strict=True)
            for part, each in parts:
                self._add_shaped(command, part, each)
        elif shape == "OK":
            self.seen[command].add(value)
        else:
            self.add(command, "" if shape == "map" else shape, value)

    def differences(self) -> set[str]:
        found = set(self.wrong)
        for place, fields in self.documented.items():
            entry = DATA["commands"].get(place, {})
            expected = {*fields, *entry.get("errors", ()), *re.findall("^OK", entry.get("reply", ""))}
            missing = {f"{place}: {each}" for each in expected - self.seen[place]} - NOT_PROVOKED
            found |= {f"{each} is documented, but never appeared" for each in missing}
            found |= {f"{place}: {each} is not documented" for each in self.seen[place] - expected}
        return found


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory, server: Any) -> Iterator[Nodes]:
    made = Nodes(
        tmp_path_factory.mktemp("reference"),
        2,
        rewards={"interval_ms": 400, "max_spam": 1, "ban_threshold": 4},
        database={"uri": server.uri, "name": "reference"},
        checks={"networks": ["127.0.0.1"]},
        payouts={"currency": "EUR", "pool": 0},
        web={"public": True},
    )
    first: list[PlannedPeriod] = []

    def with_short_first_period(at_ms: int, *calendar: Any) -> PlannedPeriod:
        first[:] = first or [PlannedPeriod("2026-01", at_ms + 500, "UTC", 500)]
        return first[0] if at_ms < first[0].until else period_at(at_ms, *calendar)

    try:
        with (
            mock.patch("super_node.fleet.calendar.period_at", with_short_first_period),
            # Each round of the scenario must see new results on the pages.
            mock.patch("super_node.web.boards.REST", 0),
            mock.patch("super_node.web.computations.REST", 0),
            mock.patch.multiple("super_node.web.public", FRESH_S=0, HISTORY_FRESH_S=0),
        ):
            made.start()
            eventually(
                lambda: isinstance(ask(made.leader(), "INTERVAL SHOW 2")[0], dict), "a closed interval"
            )
            eventually(lambda: '"closed"' in str(ask(made.leader(), "PERIOD LIST")), "a closed period")
            yield made
    finally:
        made.stop()


def ask(node: RaftNode, *commands: str) -> list[Any]:
    """Return the RESP3 replies, with text instead of bytes."""

    def decoded(value: Any) -> Any:
        if isinstance(value, dict):
            return {name.decode(): decoded(each) for name, each in value.items()}
        if isinstance(value, list):
            return [*map(decoded, value)]
        return value.decode() if isinstance(value, bytes) else value

    return decoded(through(node, ("HELLO", "3"), *(tuple(each.split()) for each in commands))[1:])


def get(node: RaftNode, path: str) -> str:
    with urllib.request.urlopen(f"http://127.0.0.1:{node.member.http_port}{path}", timeout=10) as response:
        return response.read().decode()


def recorded_payout(node: RaftNode) -> list[str]:
    """Return the commands that make the payout p, whose result has every kind of row."""
    times = dict.fromkeys(("weight_ms", "up_ms", "down_ms", "maintenance_ms", "unmeasured_ms"), 1)
    share = Share(follower="tls", owner="a", points=1, payable_points=1, **times)
    back_pay = BackPay(period="2026-01", follower="w", owner="a", paid="0", due="1", amount="1")
    result = compute(PLAN, 1, [share], {"a": Payee("a", "Ann", ACCOUNT, 1)}, [back_pay])
    period = LedgerClient(WorkerAsker(loop_of(node).router.requests.submit)).period.all_periods()[-1]
    sha256 = record.sha256_of(record.encode("p", PeriodInfo.of(period), PLAN, result))
    return [
        f"OWNER SET a ACCOUNT {ACCOUNT} TOWN Bonn COUNTRY DE",
        SET_PLAN,
        *(
            f"PERIOD START p 2026-01 {as_json(PLAN)} run",
            f"PERIOD OVERRIDE p 2026-01 {as_json(PLAN)} run",
            "REWARD PAYOUT p 0",
            *recording("p", sha256, result),
        ),
    ]


def recording(name: str, sha256: str, result: PayoutResult) -> list[str]:
    page = ResultPage(tuple(result.lines), tuple(result.back_pay), tuple(result.payments))
    return [
        f"PERIOD RECORD {name} {sha256} 0 {as_json(page)}",
        f"PERIOD COMMIT {name} {sha256} 1 {as_json(result.totals)}",
    ]


def payment_id(node: RaftNode, payout: str, owner: str) -> str:
    seed = LedgerClient(WorkerAsker(loop_of(node).router.requests.submit)).money.ids().seed
    return journal.identifier(journal.ID_LENGTH, payout, owner, seed)


def report_in_turn(node: RaftNode, comparison: Comparison) -> bool:
    """Send a report of w in its next turn, and return whether it was accepted."""
    joined = ask(node, "FOLLOWER PARDON w reason", "FOLLOWER JOIN w 1.0 a:1")[1]
    assert str(joined).startswith("OK "), joined
    turn = int(joined.split()[1])
    eventually(lambda: ask(node, "INTERVAL CURRENT")[0]["interval"] >= turn, "the turn", 10)
    [reply] = ask(node, f"FOLLOWER REPORT w {turn} data")
    comparison.add_reply("FOLLOWER REPORT", reply)
    return str(reply).startswith("OK ")


def run_scenario(node: RaftNode, comparison: Comparison, number: int) -> None:
    eventually(lambda: report_in_turn(node, comparison), "a report in turn", 10)
    port = node.member.http_port
    recipients = as_json([Recipient("a", ACCOUNT, "a", Address(town="Bonn", country="DE"))])
    file = as_json(journal.PaymentFile("paypal", "p.csv", "2026-02-01", "{}"))
    booking = journal.Booking(subject="p", message="camt.053")
    text = SCENARIO.format(
        url=f"http://127.0.0.1:{port}/health/live",
        port=port,
        round=number,
        now=time.time_ns() // 1_000_000,
        payout=" / ".join(recorded_payout(node)),
        export=f"MONEY PREPARE p run 0 {recipients} / MONEY EXPORT p run 1 0 {file}"
        " / MONEY REPEAT p run paypal",
        payment=payment_id(node, "p", "a"),
        lines=as_json([BankLine("debit", "p", [payment_id(node, "p", "a")], booking, "a")]),
        plan=as_json(PLAN),
        too_many="a " * (journal.ENTRIES_A_PAGE + 1),
    )
    commands = re.split(" / |\n", text.strip())
    if "OK" not in comparison.seen["RAFT SNAPSHOT"]:
        commands.append("RAFT SNAPSHOT")
    for name, entry in DATA["commands"].items():
        spec = COMMANDS[name.encode()]
        if "ERR" in entry.get("errors", ()) and spec.most > 2:  # \x7f is not a valid first argument
            commands.append(name + " \x7f" * (max(spec.fewest, 3) - len(name.split())))
    for command, reply in zip(commands, ask(node, *commands), strict=True):
        name = "ONCE" if command.startswith("ONCE") else " ".join(command.split()[:2])
        comparison.add_reply(name, reply)


def add_upgraded_follower(comparison: Comparison) -> None:
    """Add the documents of a follower with turns from before time was counted. No new cluster has any."""
    book = Driver()
    book.rules = Rules.UPTIME - 1
    book.take_office()
    book.join("a")
    book.round("a")
    book.rules = Rules.UPTIME
    book.round("a")
    follower = book.ledger.known("a")
    comparison.add("rewards", "", reward_document(follower), BSON_TYPES)
    comparison.add("days", "", documents.row_document(DayRow.of(follower, 1))[1], BSON_TYPES)


def write_past_pause(client: Any) -> None:
    """Write the documents of a pause that includes a midnight."""
    book = at_midnight()
    book.ok("SETTINGS SET", "database.enabled", "false")
    hours(book, 50)
    book.ok("SETTINGS SET", "database.enabled", "true")
    LedgerWriter(client, "reference", "", 1).write_pauses(book.ledger.outbox.pauses, [book.ledger.known("a")])


def add_payouts_of_points(node: RaftNode, comparison: Comparison) -> None:
    """Add the replies that are possible only before a plan pays anything."""
    ask(node, "FOLLOWER JOIN w 2.0", "REWARD ADJUST w 100 reason points")
    commands = ["REWARD DUE due 0", "REWARD START undone 1 all run", "REWARD PAYOUT undone 0"]
    commands += ["REWARD UNDO undone 0", "REWARD PAYOUT paid 0", "REWARD PAID paid"]
    for command, reply in zip(commands, ask(node, *commands), strict=True):
        comparison.add_reply(" ".join(command.split()[:2]), reply)


def add_unpaid_period(node: RaftNode, comparison: Comparison) -> None:
    """Add an owner's page from before the scenario pays the closed period."""
    ask(node, "OWNER SET a", SET_PLAN)
    eventually(lambda: json.loads(get(node, "/api/v1/owners/a"))["ended"], "the closed period's amount", 10)
    comparison.add("GET /api/v1/owners/{owner}", "", json.loads(get(node, "/api/v1/owners/a")))


def add_reduced_pay(comparison: Comparison) -> None:
    """Add an owner's figures with downtime in an ended period. The nodes' closed period has no services."""
    cluster = LocalCluster(**SLOW_POLICY)
    cluster.begin_periods()
    cluster.add_fleet()
    cluster.close_period({"roof": 1})

    earnings = EarningsReader(cluster, DAILY).read(Board(cluster.now_ms, None, (), Summary()))
    figures = {"id": "ann", "name": "Ann"} | earnings.summary("ann", [], []) | earnings.services("ann", 1)
    comparison.add("GET /api/v1/owners/{owner}", "", json.loads(as_json(figures)))


def add_follower_close_to_a_ban(node: RaftNode, comparison: Comparison) -> None:
    """That state lasts for less time than a round of the scenario takes on a busy machine."""

    def overview() -> Any:
        if ask(node, "FOLLOWER INFO quiet")[0]["state"] == "banned":
            ask(node, "FOLLOWER PARDON quiet reason", "FOLLOWER JOIN quiet 1.0")
        found = json.loads(get(node, "/api/v1/overview"))
        return found["fleet"] and found["fleet"]["close_to_ban"] and found

    ask(node, "FOLLOWER JOIN quiet 1.0")
    comparison.add("GET /api/v1/overview", "", eventually(overview, "a follower close to a ban", 30))


@pytest.mark.process
def test_replies_responses_and_documents_have_the_documented_fields(
    nodes: Nodes, server: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.operations.diagnosis.LOW_DISK_BYTES", 2**62)  # provokes a problem
    comparison, rounds = Comparison(), count()
    responses = {
        path: http_api.response_fields(operation["responses"]["200"])
        for path, operation in http_api.OPERATIONS.items()
    } | {"/status": of_entry(DATA["shared"]["status"])}
    comparison.documented = {
        **{name: of_entry(entry) for name, entry in (DATA["commands"] | DATA["collections"]).items()},
        **{f"GET {path}": fields for path, fields in responses.items() if fields},
    }
    add_upgraded_follower(comparison)
    add_reduced_pay(comparison)
    add_payouts_of_points(nodes.leader(), comparison)
    add_unpaid_period(nodes.leader(), comparison)
    add_follower_close_to_a_ban(nodes.leader(), comparison)

    def compare() -> bool:
        node = nodes.leader()
        run_scenario(node, comparison, next(rounds))
        # Rounds without a pause would leave the nodes' threads no time to close an interval and to store it.
        opened = ask(node, "INTERVAL CURRENT")[0]["interval"]
        eventually(lambda: database["summary"].find_one({"_id": {"$gte": opened}}), "a stored interval", 10)
        for path in filter(responses.get, responses):
            for url in {path.format(id=name, owner="a") for name in FOLLOWERS}:
                comparison.add(f"GET {path}", "", json.loads(get(node, url)))
        for collection in DATA["collections"]:
            for document in database[collection].find():
                comparison.add(collection, "", document, BSON_TYPES)
        assert comparison.wrong or not comparison.differences(), sorted(comparison.differences())
        return True

    with new_client(server.uri) as client:
        database = client["reference"]
        write_past_pause(client)
        # Some fields appear only in the second round, and a round can take 40 s on a busy machine.
        eventually(compare, "every documented field and error, and no other", 180)
        assert not comparison.wrong, "correct web/openapi.json or docs/generate/fields.yaml"
        assert set(database.list_collection_names()) == DATA["collections"].keys()
        for name in DATA["collections"]:
            indexes = [index["key"] for index in database[name].index_information().values()]
            expected = [
                [("_id", 1)],
                documents.KEYS.get(name),
                name in documents.EXPIRING and documents.TTL_KEY,
            ]
            assert sorted(indexes) == sorted(filter(None, expected))


@pytest.mark.process
def test_the_documented_query_sums_what_was_paid(nodes: Nodes, server: Any) -> None:
    need_mongod()
    node, plan = nodes.leader(), Plan(currency="EUR", decimals=2, pool="0.00")
    fates = {
        "0.10": ["REWARD PAID {name}"],
        "0.20": ["MONEY RETURN {id} a", "MONEY CONFIRM {id} a"],
        "1.00": ["REWARD UNDO {name} 0"],
        "2.00": ["REWARD PAID {name}", "MONEY RETURN {id} a"],
        "4.00": [],
        "8.00": ["REWARD PAID {name}", "MONEY BANK {debit}"],
    }
    commands = [f"OWNER SET q ACCOUNT {ACCOUNT} SHARED", "MONEY ADJUST q 100 EUR a q"]
    for amount, fate in fates.items():
        name, result = f"q-{amount}", compute(plan, 1, (), {"q": Payee("q", "q", ACCOUNT, None, amount)})
        commands += [f"MONEY OWED {name} {as_json(plan)} run", *recording(name, "0" * 64, result)]
        payment = payment_id(node, name, "q")
        debit = BankLine("debit", name, [payment], journal.Booking(subject=payment, message="camt.053"), "a")
        commands += [each.format(name=name, id=payment, debit=as_json([debit])) for each in fate]
    *replies, read = ask(node, *commands, "MONEY JOURNAL 0")
    assert not [each for each in replies if isinstance(each, hiredis.ReplyError)]
    last = json.loads(read)["transactions"][-1]["serial"]
    query = DATA["collections"]["journal"]["query"].strip()
    pipeline = yaml.safe_load(query.removeprefix("db.journal.aggregate(").removesuffix(")"))
    with new_client(server.uri) as client:
        stored = client["reference"]["journal"]
        eventually(lambda: stored.count_documents({}) >= last, "the stored journal", 10)
        paid = {tuple(each["_id"].values()): str(each["paid"]) for each in stored.aggregate(pipeline)}
    assert paid["q", "EUR"] == "8.30"


@pytest.mark.process
def test_the_documented_routes_exist(nodes: Nodes) -> None:
    assert set(pages.PATHS) <= DATA["routes"].keys()
    ask(nodes.leader(), *recorded_payout(nodes.leader()))
    names = {"id": "w", "file": "style.css", "owner": "a", "payout": "p"}
    for path in DATA["routes"]:
        eventually(lambda path=path: get(nodes.leader(), path.format(**names)), path, 10)


@pytest.mark.process
def test_a_node_serves_the_documented_metrics(nodes: Nodes) -> None:
    text = get(nodes.leader(), "/metrics")
    served = dict(re.findall(rf"(?m)^# TYPE {PREFIX}(\S+) (\S+)", text))
    assert served == {name: each.type for name, each in METRICS.items()}
    for family in text_string_to_metric_families(text):
        name = family.name.removeprefix(PREFIX) + ("_total" if family.type == "counter" else "")
        for sample in family.samples if name in METRICS else ():
            assert sample.labels.keys() - {"le"} == set(METRICS[name].labels)
