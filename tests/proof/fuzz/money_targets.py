"""Targets: a bank's replies, pay plans, a payout's record, and commands for money, logins and requests."""

from __future__ import annotations

import re
import zipfile
from collections.abc import Iterator
from functools import cache

import msgspec

from super_node.clients.loggable import may_be_logged
from super_node.commands import INTERNAL, READ, Command, Error, lookup
from super_node.ledger.money import journal
from super_node.ledger.money.bank_lines import BankLine
from super_node.ledger.money.book_replies import Recipient
from super_node.ledger.money.payments import ResultPage, Share
from super_node.ledger.money.plans import Plan, PlanFile
from super_node.ledger.settings_commands import Update
from super_node.machine.machine import Machine
from super_node.pay import bank_archives, bank_encodings, bank_replies, record
from super_node.pay.bank_reports import BankReplyError
from super_node.pay.compute import Payee, compute
from super_node.pay.plan import file_of, in_words, plan_of
from super_node.raft.settings import ConfigError
from super_node.runtime.rules import NEWEST
from super_node.settings import settings_from
from tests.ledger.findings_support import judge
from tests.ledger.ledger_driver import START_MS, Driver
from tests.ledger.periods_support import finish, plan
from tests.pay import test_bank_replies as bank
from tests.proof.fuzz.machine_targets import _answerable, _project
from tests.proof.fuzz.target import Feed, Target, check

IBAN, HASH = "DE89370400440532013000", "ab" * 32
NOW_MS = START_MS + 10_000
PLAN = Plan(currency="EUR", decimals=2, pool="90.00", min_measured_percent=0)
SHARE = Share(
    follower="web",
    owner="ann",
    weight_ms=5000,
    up_ms=3000,
    down_ms=2000,
    maintenance_ms=0,
    unmeasured_ms=0,
    points=5,
    payable_points=5,
)
BOOKING = journal.Booking(subject="p", message="camt.053", day="1970-01-02", reference="r", amount="1.00")
PAYEES = {"ann": Payee("ann", "Ann", IBAN, 0)}
RESULT = compute(PLAN, 5000, [SHARE], PAYEES, [])


def bank_reply(data: bytes) -> None:
    """A bank's file is refused, or gives short printable texts and plain amounts."""
    reports = [report for reply in bank_archives.read_replies(data) for report in reply.reports]
    if not data.startswith(b"PK"):
        counted = bank_replies.count_reports(bank_encodings.repair(data), len(data))
        check(counted <= len(reports), f"{counted} reports were counted, but {len(reports)} were read")
    for report in reports:
        texts = [each for each in msgspec.structs.astuple(report) if isinstance(each, str)]
        check(all(each.isprintable() and len(each.encode()) <= 200 for each in texts), f"{report}")
        check(re.fullmatch(r"([0-9]+(\.[0-9]+)?)?", report.amount), f"the amount {report.amount!r}")


def _bank_seeds() -> Iterator[bytes]:
    yield bank.DEBIT
    yield bank.DEBIT.replace(b"<Dt>2027-01-04</Dt>", b"<DtTm>2027-01-04T24:00:00.0+01:00</DtTm>")
    yield b"\n" + bank.declared("UTF-8").encode("iso-8859-15")
    yield bank.declared("UTF-16").encode("utf-16")
    details = bank.at("NtryDtls", bank.at("Btch/NbOfTxs", "2"), bank.transfer("a", bank.CLOSED))
    yield bank.statement(bank.entry("CRDT", bank.code("RRTN"), details))
    rejected = bank.listed("a", "RJCT", bank.why("AC04", "x"))
    yield bank.status_report(bank.FILE_REJECTED + bank.why("DU01"), bank.counted("RJCT", 1), rejected)
    yield bank.status_report(bank.at("GrpSts", "RVCM"), bank.listed("a", "RCVC"), bank.listed("b", "RVNM"))
    text = bank.at("RmtInf/Ustrd", "p-0123456789 ABCDEF")
    booked = bank.entry("DBIT", bank.at("AcctSvcrRef", "r"), bank.at("NtryDtls", bank.transfer("a", text)))
    yield bank.at("Document/BkToCstmrAcctRpt/Rpt", booked).encode()


def _archive_seeds() -> Iterator[bytes]:
    yield bank.zipped({f"{at}.xml": each for at, each in enumerate(_bank_seeds())})
    yield bank.zipped({"é/": b"", "é/1.xml": b"<BkToCstmrAcctRpt/>", "1.pdf": b"%PDF"}, zipfile.ZIP_STORED)


def pay_plan(data: bytes) -> None:
    """A `payouts` section is refused, or gives a plan that the ledger stores and that has no negative sum."""
    payouts = settings_from({"payouts": msgspec.json.decode(data)}).payouts
    its_plan = plan_of(payouts)
    in_words(its_plan, payouts.period)
    words = [b"PLAN", b"SET", b"1", msgspec.json.encode(file_of(payouts))]
    check(not isinstance(reply := _run(_machine(), words), Error), f"{its_plan} is refused: {reply}")
    check("-" not in _json(compute(its_plan, 5000, [SHARE], PAYEES, []).totals).partition(",")[2], "negative")


_PLANS = (
    {"currency": "EUR", "pool": "1,000.50", "minimum": 5, "cap": 700, "steps": {"99": 1, "50.5": 0.5}},
    {"currency": "DAI", "decimals": 18, "rate": 0.25, "basis": "points", "approval": True},
    {"currency": "JPY", "pool": 9, "budgets": {"a": {"pool": 100}, "b": {"rate": 7, "steps": {"90": 1}}}},
)


def _json(value: object) -> str:
    return msgspec.json.encode(value).decode()


_PAYMENT = journal.identifier(journal.ID_LENGTH, "p", "ann")
_PAYOUT = f"""
PLAN SET 0 {_json(PlanFile(plan=_json(PLAN)))}
PERIOD START p 0 {_json(PLAN)} run
PERIOD OVERRIDE p 0 {_json(PLAN)} run
REWARD PAYOUT p 0
PERIOD RECORD p {HASH} 0 {_json(ResultPage(tuple(RESULT.lines), (), tuple(RESULT.payments)))}
PERIOD COMMIT p {HASH} 1 {_json(RESULT.totals)}"""
_UPDATE = Update(
    version=0, files={}, agreed={}, configured=PlanFile(), values={"web.title": '"a"'}, plan=None
)
_SCRIPTS = (
    f"""{_PAYOUT}
MONEY PREPARE p run 0 {_json([Recipient("ann", IBAN, "Ann", None)])}
MONEY EXPORT p run 1 0 {_json(journal.PaymentFile("sepa", "p.xml", "2026-02-01", "{}"))}
MONEY REPEAT p run sepa
MONEY TOKEN p native
MONEY CONFIRM {_PAYMENT}
MONEY SENT {_PAYMENT} {START_MS}
REWARD SENT p {START_MS}
MONEY REOPEN {_PAYMENT} early
NOTICE WORK
MONEY RETURN {_PAYMENT} closed
MONEY CONFIRM {_PAYMENT} mistake
MONEY BANK {_json([BankLine("debit", "p", [_PAYMENT], BOOKING, "booked", 86_400_000)])}
MONEY PAYMENTS 0 PAYOUT p OWNER ann
MONEY FIND {_PAYMENT}
MONEY PAGE p 0
MONEY JOURNAL 0""",
    f"""{_PAYOUT}
MONEY ADJUST ann 2.50 EUR disk a1
MONEY MOVE ann bob 1 EUR sale m1
REWARD UNDO p 0
MONEY OWED o {_json(PLAN)} run
MONEY BALANCES 0 OWNER ann
MONEY ENTRIES 0 ann
MONEY DOUBTS 0
MONEY IDS
PERIOD GAPS
~STORED {{"applied_index":1,"projected_index":0,"written_at":1}}
MONEY REJECTIONS 0
PLAN SHOW 0""",
    """
REQUEST DISPUTE d web -1h now note
REQUEST ACCEPT d ours
REQUEST URL u web https://b.example/ note
REQUEST ACCEPT u
REQUEST ACCOUNT a bob b@example.org Bob
REQUEST REJECT a unknown
REQUEST LIST 0 OWNER ann CLOSED
FOLLOWER OUTAGES web""",
    f"""
LOGIN ADD u other u@example.org on +@read
LOGIN LINK u {HASH} 60
LOGIN REVOKE u
LOGIN LIST 0
FOLLOWER PUSH job TOKEN {HASH} EVERY 1h GRACE 5m
~PUSH {HASH}
~PUSHDOWN {HASH}
~INGRESS http://proxy 1000
~INGRESS http://proxy
~PUSH {HASH} proxy
~FORMERURL http://proxy 1000
~FORMERURL http://proxy
FLEET POST a title text
FLEET POSTS""",
    f"""
FLEET EXCUSE e -1h now storm FOLLOWER web
FLEET PREVIEW 0 [["FLEET","CORRECT","c","web","0","typo","WEIGHT","2"],["FLEET","WITHDRAW","e","web","no"]]
FLEET CORRECT c web 0 typo WEIGHT 3 GROUP north ENROLLED
FLEET CORRECT d web 0 sold FROM {START_MS + 3000} OWNER bob ONWARD
FLEET WITHDRAW e web mistake
FLEET PREVIEW 0 [["FLEET","EXCUSE","f","-1h","now","storm","FOLLOWER","web"]]
PERIOD PREVIEW ["0"] ["web","new"] [["FOLLOWER","RETIRE","web"],["FOLLOWER","SET","new","ENROLL"]]
PERIOD PREVIEW ["0"] ["web"] [["FLEET","EXCUSE","g","-1h","now","storm"]]
PERIOD EDITS 0 0
FLEET RECORDS c 0
FLEET CORRECT u web 0 typo UNDO {START_MS + 2000}-{START_MS + 3000} WEIGHT 2 GROUP south
FLEET CORRECT o web 0 typo WEIGHT 3 ONWARD
FLEET REVERT o web no
FLEET WITHDRAW d web mistake
FLEET CORRECTIONS 0
PERIOD SHARES 0 0""",
    """
OWNER SET ann EMAIL ann@example.org ACCOUNT other:cash
FOLLOWER RETIRE web
OWNER UNSETTLED ann
OWNER ERASE ann
FLEET AUDIT 0""",
    f"""
~SETTINGS {_json(_UPDATE)}
SETTINGS SET payouts.pool "90.00" {_json(PlanFile(plan=_json(PLAN)))} 0
SETTINGS SET notify.alerts ["jsons://me:pw@a.example/"]
SETTINGS SET notify.mail_server "mailtos://me:pw@a.example"
SETTINGS SET payouts.approval true
SETTINGS SET database.enabled false
SETTINGS SHOW
SETTINGS SECRETS
NOTICE OFFER run 9 1
NOTICE DOWNTIME 0
NOTICE HEALTH 0
NOTICE DETAILS 1
NOTICE WARN 2 web 1000 90""",
    f"""
NODE INVITE {HASH} 60 0
~NODEINVITATION {HASH} {HASH}
~NODEJOIN {HASH} {HASH} Rome 3
NODE SITE 4 Bern
NODE SITES
LOGIN ADD u operator u@example.org on +@all
NOTICE INVITE u {HASH} u@example.org
LOGIN PROPOSALS""",
)
SCRIPTS = [each.strip().encode().split(b"\n") for each in _SCRIPTS]


@cache
def _snapshot() -> list[bytes]:
    """Return a state with a closed period, in which Ann's service had an outage."""
    book = Driver()
    book.take_office()
    plan(book, count=4)
    book.do("OWNER SET", "ann", "NAME", "Ann", "ACCOUNT", IBAN)
    book.do("OWNER SET", "bob")
    book.ok("FOLLOWER SET", "web", "ENROLL", "OWNER", "ann", "CHECK", "https://a.example/")
    for seen in ("+++", "rrr", "+++"):
        judge(book, web=seen)
    book.join("job")
    finish(book)
    machine = book.machine()
    machine.applied_index = book.index
    return list(machine.dump())


def _machine() -> Machine:
    return Machine.load("test", _snapshot())


def _run(machine: Machine, words: list[bytes]) -> object:
    found = INTERNAL.get(words[0]) or lookup(words)
    if isinstance(found, Command) and found.kind is READ:
        reply = machine.read(words, NOW_MS)
    elif words[0] == b"~SETTINGS" or may_be_logged(words, NEWEST):
        (reply,) = machine.apply_commands(machine.applied_index + 1, 1, NOW_MS, [words])
    else:
        return Error("ERR the node does not pass it to the state machine")
    _answerable(reply)
    return reply


def money_commands(data: bytes) -> None:
    """One line of a script is replaced. No command raises, the books balance, and the state can be stored."""
    feed, machine = Feed(data), _machine()
    lines = list(script := SCRIPTS[feed.byte() % len(SCRIPTS)])
    place = feed.byte() % len(lines)
    lines[place] = feed.rest()
    for line in lines:
        reply = _run(machine, line.split(b" "))
        check(lines != script or not isinstance(reply, Error), f"the script is outdated: {line!r}: {reply}")
    _project(machine)
    check(
        Machine.load("test", machine.dump()).digest() == machine.digest(), "another digest after a snapshot"
    )


def _command_seeds() -> Iterator[bytes]:
    for number, lines in enumerate(SCRIPTS):
        yield from (bytes([number, place]) + line for place, line in enumerate(lines))


TARGETS = (
    Target("bank-reply", bank_reply, (BankReplyError,), _bank_seeds),
    Target("bank-archive", bank_reply, (BankReplyError,), _archive_seeds),
    Target(
        "pay-plan",
        pay_plan,
        (ConfigError, msgspec.DecodeError, UnicodeDecodeError),
        lambda: map(msgspec.json.encode, _PLANS),
        max_bytes=512,
    ),
    Target(
        "payout-record",
        record.verify,
        (record.NotARecordError,),
        lambda: [
            record.encode(
                "p",
                record.PeriodInfo(name="0", begins_at=0, until=5000, zone="UTC", length_ms=5000),
                PLAN,
                RESULT,
            )
        ],
    ),
    Target("money-commands", money_commands, (), _command_seeds, max_bytes=1024, suite_inputs=120),
)
