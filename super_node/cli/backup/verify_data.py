"""`super-node verify DATA_DIR` or `verify BACKUP`: prints what restore/verification.py finds."""

from __future__ import annotations

import logging
from pathlib import Path

from rich.text import Text

from super_node.cli.output import console, failed, print_json, progress_bar, table_lines
from super_node.raft.storage.errors import DirectoryLockedError, StorageError
from super_node.restore.verification import DirectoryReport, verify, verify_backup
from super_node.runtime.formatting import printable


def run(directory: Path, *, as_json: bool) -> int:
    """Prints the report; 0 if all is sound, else 1 (also when a node is running there)."""
    logging.getLogger("super_node.raft.storage").setLevel(logging.CRITICAL)  # the report says it better
    check = verify_backup if directory.is_file() else verify
    try:
        with progress_bar() as (stage, advance):
            report = check(directory, lambda total: stage("verifying", total), advance)
    except DirectoryLockedError:
        return failed("verify", f"{directory}: a node is running here; stop it first")
    except StorageError as error:
        return failed("verify", error)
    if as_json:
        print_json(report)
    else:
        console().print(to_table(report), soft_wrap=True)
    return 0 if report.sound else 1


def to_table(report: DirectoryReport) -> Text:
    """Return the table of files, the notes and the verdict."""
    title = f"{report.directory}: node {report.node_id} of {report.cluster}"
    if report.node_id is None:
        title = report.directory + ("" if report.cluster is None else f": backup of {report.cluster}")
    verdict = "sound" if report.sound else f"NOT SOUND: {report.problem or ''}"
    rows = [(each.file, each.what, each.bytes, each.problem or each.content) for each in report.files]
    table = table_lines(("file", "what", "bytes", "content"), rows, right=("bytes",))
    styles = ["bold", *("bold red" if each.problem else "" for each in report.files)]
    style = "bold green" if report.sound else "bold red"
    notes = [Text(printable(each), style) for each in (*report.notes, verdict)]
    return Text("\n").join([Text(printable(title)), *map(Text, table, styles, strict=False), *notes])
