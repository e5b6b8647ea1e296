"""The parser of pain.002 and camt, and the reader of zip archives."""

from __future__ import annotations

import gzip
import io
import random
import re
import zipfile
from datetime import date

import pytest
from msgspec.structs import astuple, replace

from super_node.pay import bank_archives, bank_replies, sepa
from super_node.pay.bank_replies import parse
from super_node.pay.bank_reports import BankReplyError, BankReport
from super_node.pay.transfers import PaymentOrder, Transfer
from tests.pay.payments import BEGUN_AT_MS, IBAN, SETTINGS, SWISS_IBAN
from tests.support.examples import all_in_ci

OWN = "NL91ABNA0417164300"
ISO = "urn:iso:std:iso:20022:tech:xsd:"


def at(path: str, *content: str) -> str:
    """Return nested elements around the content, or nothing without content. Amounts are in euros."""
    text = "".join(content)
    for depth, name in enumerate(reversed(path.split("/")) if text else ()):
        currency = ' Ccy="EUR"' if name.endswith("Amt") and not depth else ""
        text = f"<{name}{currency}>{text}</{name}>"
    return text


def document(kind: str, content: str) -> bytes:
    return f'<Document xmlns="{ISO}{kind}">{content}</Document>'.encode()


def why(code: str, text: str = "", element: str = "StsRsnInf") -> str:
    return at(element, at("Rsn/Cd", code), at("AddtlInf", text))


def status_report(file: str, *batch: str) -> bytes:
    batch_part = at("OrgnlPmtInfAndSts", at("OrgnlPmtInfId", "batch"), *batch) if batch else ""
    file_part = at("OrgnlGrpInfAndSts", at("OrgnlMsgId", "file"), file)
    return document("pain.002.001.10", at("CstmrPmtStsRpt", at("GrpHdr/MsgId", "own"), file_part, batch_part))


def listed(payment_id: str, status: str, *more: str) -> str:
    return at("TxInfAndSts", at("OrgnlEndToEndId", payment_id), at("TxSts", status), *more)


def counted(status: str, count: int) -> str:
    return at("NbOfTxsPerSts", at("DtldNbOfTxs", str(count)), at("DtldSts", status))


def statement(*entries: str) -> bytes:
    account = at("Acct", at("Id/IBAN", OWN), at("Ownr/Nm", "Payer"))
    return document("camt.053.001.08", at("BkToCstmrStmt/Stmt", account, at("Bal/Amt", "999"), *entries))


def entry(direction: str, *more: str, amount: str = "30.00", status: str = "<Cd>BOOK</Cd>") -> str:
    head = at("Amt", amount), at("CdtDbtInd", direction), at("Sts", status), at("BookgDt/Dt", "2027-01-04")
    return at("Ntry", *head, *more)


def transfer(payment_id: str, *more: str) -> str:
    return at("TxDtls", at("Refs/EndToEndId", payment_id), *more)


def single(*more: str) -> str:
    return at("NtryDtls", transfer("a", *more))


def party(role: str, name: str, iban: str) -> str:
    return at(f"{role}/Pty/Nm", name) + at(f"{role}Acct/Id/IBAN", iban)


def code(subfamily: str) -> str:
    return at("BkTxCd/Domn/Fmly/SubFmlyCd", subfamily)


def zipped(files: dict[str, bytes], method: int = zipfile.ZIP_DEFLATED) -> bytes:
    with zipfile.ZipFile(packed := io.BytesIO(), "w") as archive:
        for name, content in files.items():
            archive.writestr(zipfile.ZipInfo(name), content, method)
    return packed.getvalue()


def only(content: bytes) -> BankReport:
    (report,) = parse(content).reports
    return report


def outcomes(content: bytes) -> dict[str, str]:
    return {"*" if each.whole_file else each.payment_id: each.outcome for each in parse(content).reports}


FILE_REJECTED, BATCH_REJECTED = at("GrpSts", "RJCT"), at("PmtInfSts", "RJCT")
CLOSED = why("AC04", "Konto erloschen", "RtrInf")
DEBIT = statement(entry("DBIT", single(at("RltdPties", party("Cdtr", "Zoë", IBAN)))))
DEBITED = BankReport(
    outcome="debited",
    payment_id="a",
    amount="30.00",
    currency="EUR",
    account=IBAN,
    name="Zoë",
    date="2027-01-04",
)


def test_a_rejected_payment_has_its_details() -> None:
    original = at("OrgnlTxRef", at("Amt/InstdAmt", "12.50"), party("Cdtr", "Ann", IBAN))
    content = status_report(at("GrpSts", "PART"), listed("a", "RJCT", why("AC04", "gone"), original))
    expected = BankReport(
        outcome="rejected",
        payment_id="a",
        file_id="batch",
        amount="12.50",
        currency="EUR",
        account=IBAN,
        name="Ann",
        reason="AC04 closed account: gone",
    )
    assert parse(content) == ("pain.002.001.10", [expected])


@pytest.mark.parametrize(
    ("status", "outcome"),
    [
        *(("RJCT", "rejected"), ("CANC", "rejected"), ("ACSC", "debited"), ("ACCC", "debited")),
        *(("ACCP", "pending"), ("ACSP", "pending"), ("PDNG", "pending"), ("PART", "other"), ("", "other")),
    ],
)
def test_statuses(status: str, outcome: str) -> None:
    assert outcomes(status_report("", listed("a", status))) == {"a": outcome}
    whole = only(status_report(at("OrgnlCtrlSum", "60.00") + at("GrpSts", status)))
    assert (whole.outcome, whole.whole_file, whole.file_id, whole.amount) == (outcome, True, "file", "60.00")


@pytest.mark.parametrize(
    "reason",
    [
        *map(why, ("DU01", "DU02", "DU03", "DU04", "DU05", "AM05", "DUPL", "RF01")),
        at("StsRsnInf/Rsn/Prtry", "DUPL"),
        why("NARR", "Duplicate file"),
        why("FF01", "x" * 300) + why("DU01"),
    ],
)
def test_a_duplicate_is_never_a_rejection(reason: str) -> None:
    payment, vague = listed("a", "RJCT", why("NARR")), FILE_REJECTED + why("NARR")
    for content in (
        status_report(FILE_REJECTED + reason),
        status_report(FILE_REJECTED + reason, BATCH_REJECTED, payment),
        status_report(reason, payment),
        status_report(vague, BATCH_REJECTED, reason),
        status_report("", BATCH_REJECTED, reason, payment),
        status_report(vague, listed("a", "RJCT", reason)),
    ):
        assert set(outcomes(content).values()) == {"duplicate"}


@pytest.mark.parametrize(
    ("batch", "whole"),
    [
        ("", {}),
        (at("OrgnlNbOfTxs", "1"), {}),
        (at("OrgnlNbOfTxs", "3"), {"*": "other"}),
        (why("AM04"), {"*": "rejected"}),
        (counted("RJCT", 3) + counted("ACCP", 0), {"*": "rejected"}),
        (why("AM04") + counted("RJCT", 1) + counted("ACCP", 2), {}),
        (why("AM04") + at("OrgnlNbOfTxs", "3") + counted("RJCT", 1), {}),
        (counted("RJCT", 1), {}),
        (why("AM04") + listed("b", "ACCP"), {"b": "pending"}),
    ],
)
def test_a_batch_with_payments_is_rejected_only_with_evidence(batch: str, whole: dict[str, str]) -> None:
    assert outcomes(status_report("", BATCH_REJECTED, batch, listed("a", ""))) == {"a": "rejected"} | whole


def test_a_rejected_file_that_counts_accepted_payments_is_unclear() -> None:
    assert outcomes(status_report(FILE_REJECTED + counted("ACCP", 2))) == {"*": "other"}


@pytest.mark.parametrize(
    ("booking", "outcome"),
    [
        (entry("DBIT", single(), status="BOOK"), "debited"),
        (entry("DBIT", single(), status="PDNG"), "pending"),
        (entry("DBIT", single(), status=""), "unknown"),
        (entry("DBIT", at("RvslInd", "true"), single()), "other"),
        (entry("DBIT", code("CHRG"), single()), "other"),
        (entry("DBIT", single(at("CdtDbtInd", "CRDT"))), "debited"),
        (entry("CRDT", code("ESCT"), at("RvslInd", "false"), single("<RtrInf/>")), "other"),
        (entry("CRDT", single(CLOSED)), "returned"),
        (entry("CRDT", single(CLOSED), status=at("Cd", "INFO")), "rejected"),
        (entry("DBIT", single(), status=at("Cd", "INFO")), "pending"),
        (entry("CRDT", code("RRTN"), single(code("ESCT"))), "returned"),
        (entry("CRDT", single(code("RPCR"))), "returned"),
        (entry("CRDT", at("RvslInd", "1"), single()), "returned"),
    ],
)
def test_bookings(booking: str, outcome: str) -> None:
    assert outcomes(statement(booking)) == {"a": outcome}


def test_a_booking_can_net_a_debit_and_a_return() -> None:
    both = transfer("a", at("CdtDbtInd", "DBIT")), transfer("b", at("CdtDbtInd", "CRDT"), CLOSED)
    assert outcomes(statement(entry("DBIT", at("NtryDtls", *both)))) == {"a": "debited", "b": "returned"}


@pytest.mark.parametrize(
    ("parties", "account"),
    [
        (party("Dbtr", "Ann", IBAN), IBAN),
        (party("Dbtr", "Ann", IBAN) + party("Cdtr", "Payer", OWN), IBAN),
        (party("Dbtr", "Payer", OWN) + party("Cdtr", "Ann", IBAN), IBAN),
        (party("Dbtr", "Bob", SWISS_IBAN) + party("Cdtr", "Ann", IBAN), ""),
    ],
)
def test_a_return_without_an_id_has_the_other_party(parties: str, account: str) -> None:
    details = at("NtryDtls", transfer("NOTPROVIDED", at("RltdPties", parties), CLOSED))
    expected = replace(DEBITED, outcome="returned", payment_id="", account=account, name=account and "Ann")
    reason = "AC04 closed account: Konto erloschen"
    assert only(statement(entry("CRDT", details))) == replace(expected, reason=reason)


def test_a_return_has_the_amount_before_charges() -> None:
    amounts = at("Amt", "27.00"), at("AmtDtls", at("InstdAmt/Amt", "30"), at("TxAmt/Amt", "27.00"))
    assert only(statement(entry("CRDT", single(*amounts, CLOSED), amount="27.00"))).amount == "30"


@pytest.mark.parametrize(
    "details",
    [
        at("Btch", at("MsgId", "file"), at("PmtInfId", "batch"), at("NbOfTxs", "2")),
        at("Btch/NbOfTxs", "2") + at("TxDtls/Refs", at("PmtInfId", "batch"), at("EndToEndId", "NOTPROVIDED")),
    ],
)
def test_a_batch_booked_as_one_debit(details: str) -> None:
    expected = replace(DEBITED, payment_id="", account="", name="", file_id="batch", whole_file=True)
    assert only(statement(entry("DBIT", at("NtryDtls", details)))) == expected
    assert not only(statement(entry("DBIT"))).whole_file


def test_a_transfer_never_gets_the_amount_of_its_batch() -> None:
    batch = at("Btch", at("PmtInfId", "batch"), at("NbOfTxs", "2"), at("TtlAmt", "30.00"))
    two = entry("DBIT", at("NtryDtls", batch, transfer("a", at("Amt", "+010.5")), transfer("b")))
    reports = parse(statement(two, entry("DBIT", at("NtryDtls", batch, transfer("c"))))).reports
    assert [(each.file_id, each.amount) for each in reports] == [("batch", "10.5"), *[("batch", "")] * 2]


def test_a_reason_is_one_short_line() -> None:
    reason = only(status_report(FILE_REJECTED + why("XX99", "a\r\n\tb\u202e\x85c" + "é" * 300))).reason
    assert reason == "XX99: a b c" + "é" * 94


@pytest.mark.parametrize(
    "content",
    [
        DEBIT,
        b"\xef\xbb\xbf<?xml version='1.0'?>\r\n" + DEBIT.replace(b"><", b">\r\n  <"),
        DEBIT.decode().encode("utf-16"),
        b"<?xml version='1.0' encoding='windows-1252'?>" + DEBIT.decode().encode("cp1252"),
        b"\xef\xbb\xbf<?xml version='1.0' encoding='ISO-8859-1'?>" + DEBIT,
        DEBIT.replace(b"</Nm>", b"\x1a</Nm>") + b"\0\x1a",
        re.sub(rb"<(/?)", rb"<\1n:", DEBIT).replace(b"xmlns", b"xmlns:n"),
        b"<Envelope><AppHdr xmlns='urn:head.001.001.02'><Fr>x</Fr></AppHdr>%b</Envelope>" % DEBIT,
        DEBIT.replace(b"<Pty>", b"").replace(b"</Pty>", b""),
        DEBIT.replace(b"<Dt>2027-01-04</Dt>", b"<DtTm>2027-01-04T23:30:00-05:00</DtTm>"),
    ],
    ids=[
        "plain",
        "bom",
        "utf-16",
        "cp1252",
        "converted",
        "control",
        "prefix",
        "envelope",
        "version 2",
        "time",
    ],
)
def test_spellings_of_one_statement(content: bytes) -> None:
    assert parse(content).kind == "camt.053.001.08"
    assert replace(only(content), time="") == DEBITED


def test_a_notification_is_read_like_a_statement() -> None:
    content = DEBIT.replace(b"BkToCstmrStmt", b"BkToCstmrDbtCdtNtfctn").replace(b"Stmt", b"Ntfctn")
    assert parse(content.replace(b"053.001.08", b"054.001.02")) == ("camt.054.001.02", [DEBITED])


def test_a_statement_of_several_megabytes_is_read_whole() -> None:
    ids = [f"id-{number}" for number in range(all_in_ci(15_000))]
    entries = (entry("DBIT", at("NtryDtls", transfer(each))) for each in ids)
    assert [each.payment_id for each in parse(statement(*entries)).reports] == ids


WITH_ENTITY = '<!DOCTYPE Document [<!ENTITY e "a">]>' + DEBIT.decode().replace(">a<", ">&e;<")
ORDER = PaymentOrder("December", "2026-12", "EUR", BEGUN_AT_MS, date(2027, 1, 4), SETTINGS)
REFUSED = {
    "DTD": [WITH_ENTITY.encode(each) for each in ("utf-8", "utf-16", "utf-16-le", "utf-16-be")],
    "empty": [b""],
    "zip": [b"PK\x03\x04rest"],
    "gzip": [gzip.compress(DEBIT)],
    "MT940": [b":20:STARTUMS\r\n:25:123/456\r\n"],
    "not XML": [b"date,amount\n2027-01-04,<30\n"],
    "pain.001": [sepa.encode(ORDER, 1, [Transfer("ann", "Ann", IBAN, "1.00")])],
    "pacs.004.001.09": [document("pacs.004.001.09", "<PmtRtr/>")],
    "not a bank's reply": [b"<html><body/></html>", b"<a>" + b"<b/>" * 20_000],
    "nested": [b"<a>" * 100, statement("<a>" * 100)],
    "damaged": [DEBIT[:-5], DEBIT + DEBIT, DEBIT.replace(b">a<", b">&e;<")],
    "encoding": [
        b"<?xml version='1.0' encoding='%b'?><a/>" % each for each in (b"none", b"zlib", b"punycode")
    ],
    "invalid amount": [statement(entry("DBIT", amount=each)) for each in ("1,50", "-1", "1e9", "NaN")],
    "more than 1 MB": [b"<a b='" + b"c" * 4_000_000],
    "original file": [document("pain.002.001.03", "<CstmrPmtStsRpt/>")],
}


@pytest.mark.parametrize("cause", REFUSED)
def test_other_files_are_refused_with_their_cause(cause: str) -> None:
    for content in REFUSED[cause]:
        with pytest.raises(BankReplyError, match=cause):
            parse(content)


def test_a_verification_of_payee_lists_only_the_mismatches() -> None:
    report = status_report(at("GrpSts", "RVCM") + why("", "notice"), listed("a", "RCVC"), listed("b", "RVNM"))
    assert outcomes(report) == {"a": "pending", "b": "unverified"}
    assert outcomes(status_report(at("GrpSts", "RCVC"))) == {"*": "pending"}


def test_a_booking_has_its_reference_and_an_id_from_a_wrapped_text() -> None:
    text = at("RmtInf", at("Ustrd", "Refund of May-7BF3E8"), at("Ustrd", "54918A31B5, thanks"))
    report = only(statement(entry("CRDT", at("AcctSvcrRef", "B1"), single(text))))
    assert (report.reference, report.mentioned) == ("B1", "-7BF3E854918A31B5")


@pytest.mark.parametrize(
    "content",
    [
        status_report(FILE_REJECTED + counted("RJCT", 2)),
        DEBIT,
        statement(entry("DBIT", code("CHRG"), single())),
        statement(entry("CRDT", code("RRTN"), single())),
        statement(entry("CRDT", at("RvslInd", "true"), single())),
    ],
    ids=["counts", "debit", "charge", "return", "reversal"],
)
def test_the_case_of_a_code_does_not_matter(content: bytes) -> None:
    swapped = re.sub(rb">([A-Z]{4}|true)<", lambda match: match[0].swapcase(), content)
    assert parse(swapped) == parse(content)


def declared(encoding: str) -> str:
    return f'<?xml version="1.0" encoding="{encoding}"?>\n{DEBIT.decode()}'


@pytest.mark.parametrize("declaration", ["UTF-8", "utf8", "US-ASCII", "UTF-16"])
@pytest.mark.parametrize(
    ("encoding", "name"), [("iso-8859-15", "3 \ufffd f\ufffdr Zoë"), ("utf-8", "3 € für Zoë")]
)
def test_a_text_may_have_another_encoding_than_its_file(declaration: str, encoding: str, name: str) -> None:
    content = declared(declaration).encode().replace(b"Zo", "3 € für Zo".encode(encoding))
    assert only(content) == replace(DEBITED, name=name)


def test_a_byte_that_the_declared_code_page_lacks_blocks_no_statement() -> None:
    content = declared("windows-1252").encode("cp1252").replace(b"Zo", b"\x81Zo")
    assert only(content) == replace(DEBITED, name="\ufffdZoë")


def test_a_repair_keeps_a_character_that_spans_two_chunks() -> None:
    content = DEBIT.replace(b"Payer", b"P\xe4yer")
    padding = b" " * ((1 << 20) - 1 - content.index("ë".encode()))
    assert only(content.replace(b"<Ntry>", padding + b"<Ntry>")) == DEBITED


def test_a_stray_byte_in_an_amount_is_refused() -> None:
    with pytest.raises(BankReplyError, match="invalid amount"):
        parse(DEBIT.replace(b"30.00", b"3\xb0.00"))


@pytest.mark.parametrize("encoding", ["UTF-8", "UTF-16LE", "UTF-16BE", "ISO-8859-2"])
@pytest.mark.parametrize("before", ["\n", "\ufeff\r\n \t", "\n\ufeff", "\ufeff\ufeff"])
def test_space_around_the_xml_is_skipped(encoding: str, before: str) -> None:
    content = f"{before}{declared(encoding)}\r\n\x1a".encode(encoding, "ignore")
    assert only(content) == DEBITED
    assert bank_archives.read_replies(zipped({"1.xml": content})) == [parse(DEBIT)]


def test_an_archive_is_read_without_its_extras() -> None:
    files = {"may/": b"", "may/1.xml": DEBIT, "may/2": DEBIT, "may.PDF": b"%PDF", "__MACOSX/._1.xml": b"\0"}
    assert bank_archives.read_replies(zipped(files)) == [parse(DEBIT)] * 2


REFUSED_ARCHIVES = {
    "'2.xml', which is damaged": zipped({"1.xml": DEBIT, "2.xml": DEBIT[:-5]}),
    "'2.xml', which declares": zipped({"1.xml": DEBIT, "2.xml": declared("none").encode()}),
    "outer archive": zipped({"inner.zip": zipped({"1.xml": DEBIT})}),
    "without XML": zipped({}),
    "damaged zip": zipped({"1.xml": DEBIT}, zipfile.ZIP_STORED).replace(b"30.00", b"31.00"),
    "Deflate": zipped({"1.xml": DEBIT}, zipfile.ZIP_BZIP2),
    "when unpacked": zipped(dict.fromkeys("ab", DEBIT + b" " * 600_000)),
    "more than 3 files": zipped(dict.fromkeys("abcd", DEBIT)),
    "more than 2 transfers": zipped(dict.fromkeys("abc", DEBIT)),
}


@pytest.mark.parametrize("cause", REFUSED_ARCHIVES)
def test_an_archive_is_refused_whole(cause: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bank_archives, "MAX_FILES", 3)
    monkeypatch.setattr(bank_archives, "MAX_REPORTS", 2)
    with pytest.raises(BankReplyError, match=cause):
        bank_archives.read_replies(REFUSED_ARCHIVES[cause], 1 << 20)


THREE_TRANSFERS = {
    "entries": statement(entry("DBIT", "<Empty/><!-- a -->") * 3),
    "batch": statement(entry("DBIT", at("NtryDtls", transfer("a") * 3))),
    "statuses": status_report("", listed("a", "RJCT") * 3),
    "prefixes": re.sub(rb"(</?)", rb"\1ns2:", statement(entry("DBIT", single()) * 3)),
}


@pytest.mark.parametrize("form", THREE_TRANSFERS)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_too_many_transfers_are_refused_before_they_are_parsed(
    form: str, encoding: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    content = THREE_TRANSFERS[form].decode().encode(encoding)
    archive = zipped(dict.fromkeys("ab", content))
    monkeypatch.setattr(bank_archives, "MAX_REPORTS", 6)
    assert len(bank_archives.read_replies(archive)) == 2

    monkeypatch.delattr("xml.parsers.expat.ParserCreate")
    monkeypatch.setattr(bank_archives, "MAX_REPORTS", 5)
    with pytest.raises(BankReplyError, match="more than 5 transfers"):
        bank_archives.read_replies(archive)
    monkeypatch.setattr(bank_replies, "MAX_RECORDS", 4)
    with pytest.raises(BankReplyError, match="more than 4 entries"):
        parse(content)


@pytest.mark.parametrize("around", ["<!--{}-->", "<![CDATA[{}]]>", "<?a {}?>", "<a>{}</a>", "<a>/>{}</a>"])
def test_skipped_entries_do_not_count_towards_a_limit(around: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bank_archives, "MAX_REPORTS", 1)
    monkeypatch.setattr(bank_replies, "MAX_RECORDS", 3)
    content = statement(entry("DBIT"), around.format(entry("DBIT") * 5))
    assert bank_archives.read_replies(zipped({"a": content}))


def test_an_oversized_file_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bank_replies, "MAX_BYTES", len(DEBIT))
    assert parse(DEBIT).reports
    with pytest.raises(BankReplyError, match="larger"):
        parse(DEBIT + b" ")


def test_a_mutated_file_gives_clean_reports_or_the_error() -> None:
    rng = random.Random(51)
    samples = [
        DEBIT,
        statement(
            entry("CRDT", code("RRTN"), at("NtryDtls", at("Btch/NbOfTxs", "2"), transfer("a", CLOSED)))
        ),
        status_report(FILE_REJECTED + why("DU01"), counted("RJCT", 1), listed("a", "RJCT", why("AC04", "x"))),
    ]
    pieces = [each for sample in samples for each in re.findall(rb"<\w+>[^<]*</\w+>", sample)]
    pieces += [b"&#10;", b"&#x9b;", b"\xff", b"<", b"9" * 600, b"<Pty>x</Pty>", b"<Ntry/>", b"<TxDtls/>"]
    read, mutations = 0, all_in_ci(3000)
    for _ in range(mutations):
        tokens = re.findall(rb"<\w+>[^<]*</\w+>|<[^>]*>|[^<]+", rng.choice(samples))
        for _ in range(rng.randint(1, 3)):
            place = rng.randrange(len(tokens))
            tokens[place : place + rng.randint(0, 1)] = rng.sample(pieces, rng.randint(0, 2))
        content = b"".join(tokens)
        place = rng.choice([found.start() for found in re.finditer(b"</", content)])
        try:
            reports = parse(content[:place] + rng.choice(pieces) + content[place:]).reports
        except BankReplyError:
            continue
        read += 1
        for report in reports:
            texts = [each for each in astuple(report) if isinstance(each, str)]
            assert all(each.isprintable() and len(each.encode()) <= 200 for each in texts)
            assert re.fullmatch(r"(\d+(\.\d+)?)?", report.amount)
            assert not (report.whole_file and report.payment_id)
    assert read > mutations / 6
