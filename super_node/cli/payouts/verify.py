"""`super-node verify FILE` for a payout's record: recomputes it offline, and prints its hash."""

from __future__ import annotations

import argparse
import json
import re
from pathlib import Path

import msgspec

from super_node.cli.output import failed, print_json, print_table, progress_bar
from super_node.ledger.money.payments import Sums
from super_node.pay.currency_units import display
from super_node.pay.record import NOT_A_RECORD, NotARecordError, PeriodInfo, verify
from super_node.raft.storage.snapshot_format import MAGIC
from super_node.runtime.formatting import printable
from super_node.runtime.program import PROGRAM

MOST_BYTES = 1 << 30  # a ledger holds a million followers, and each takes less than 1 KiB
_BLOCK_BYTES = 1 << 20


class RecordReport(msgspec.Struct, frozen=True):
    """The result for one record. The fields after `differences` are null if its figures do not agree."""

    file: str
    sound: bool
    differences: list[str]
    sha256: str | None = None
    payout: str | None = None
    period: PeriodInfo | None = None
    totals: Sums | None = None
    corrections: dict[str, str] | None = None  # by service


def sha256(typed: str) -> str:
    """Parse the option --sha256."""
    digits = typed.strip().lower().removeprefix("sha256:")
    if not re.fullmatch("[0-9a-f]{64}", digits):
        raise argparse.ArgumentTypeError(f"give all 64 hex digits of the hash that `{PROGRAM} payouts` shows")
    return digits


def is_json(head: bytes) -> bool:
    """Return whether a file that begins with these bytes may hold a JSON object."""
    return head.decode(json.detect_encoding(head), "replace").lstrip().startswith("{")


def run(file: Path, expected_sha256: str | None, *, as_json: bool) -> int:
    """Print the report. Return 0 if the record is correct and has the expected hash, else 1."""
    try:
        with progress_bar() as (stage, _):
            stage("recomputing", None)
            report = _check(file, expected_sha256)
    except NotARecordError as problem:
        return failed("verify", printable(f"{file}: {problem}"))
    if as_json:
        print_json(report)
    else:
        _print(report, compared=expected_sha256 is not None)
    return 0 if report.sound else 1


def _check(file: Path, expected_sha256: str | None) -> RecordReport:
    verdict, name = verify(_read(file)), printable(str(file))
    if (record := verdict.record) is None:
        return RecordReport(name, sound=False, differences=verdict.differences)
    differences = []
    if expected_sha256 not in (None, verdict.sha256):
        differences = [f"sha256: the record has {verdict.sha256}, but --sha256 is {expected_sha256}"]
    return RecordReport(
        name,
        not differences,
        differences,
        verdict.sha256,
        record.payout,
        record.period,
        record.results.totals,
        {each.follower: each.corrections for each in record.inputs.shares if each.corrections},
    )


def _read(file: Path) -> bytes:
    """Return the file's content. Raises NotARecordError, for most other files without reading them whole."""
    too_large = NotARecordError(f"is larger than {MOST_BYTES >> 20:,} MiB, the limit for a payout's record")
    try:
        with file.open("rb") as source:
            blocks = [source.read(_BLOCK_BYTES)]
            if blocks[0].startswith(MAGIC):
                raise NotARecordError(f"is a backup: check it with `{PROGRAM} verify FILE`, without --sha256")
            if not is_json(blocks[0]):
                raise NotARecordError(NOT_A_RECORD)
            if file.stat().st_size > MOST_BYTES:
                raise too_large
            while block := source.read(_BLOCK_BYTES):
                blocks.append(block)
                if len(blocks) * _BLOCK_BYTES > MOST_BYTES:  # a pipe has no size
                    raise too_large
    except IsADirectoryError:
        raise NotARecordError("is a directory: --sha256 applies only to a payout's record") from None
    except OSError as error:
        raise NotARecordError(f"cannot be read: {error.strerror}") from None
    return b"".join(blocks)


def _print(report: RecordReport, *, compared: bool) -> None:
    if not report.sound or report.totals is None or report.period is None:
        print(f"{report.file}: NOT SOUND", *map(printable, report.differences), sep="\n  ")
        return
    totals = report.totals
    print(
        printable(
            f"{report.file}: payout {report.payout}, period {report.period.name} ({report.period.zone})"
        )
    )
    rows = [
        ("budget", totals.budget),
        ("back pay, from the budget", totals.back_pay),
        ("carried in", totals.carried_in),
        ("paid", totals.total),
        ("carried forward", totals.carried),
        ("remainder", totals.remainder),
    ]
    if totals.withheld:
        rows.append(("withheld for negative balances", totals.withheld))
    shown = [(name, display(amount, totals.currency)) for name, amount in rows]
    print_table(("total", "amount"), shown, right=("amount",))
    for service, text in (report.corrections or {}).items():
        print(printable(f"correction of {service}: {text}"))
    print(f"sha256 {report.sha256}")
    print("sound: every result follows from the plan and the inputs")
    if compared:
        print("The hash matches --sha256.")
    else:
        print(
            "To confirm the plan and the inputs, compare the hash with the one on a statement; for the "
            f"payer's record, with the one in `{PROGRAM} payouts`."
        )
