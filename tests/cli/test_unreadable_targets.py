"""A file that cannot be looked at is not overwritten as if it were absent."""

from __future__ import annotations

from pathlib import Path

import pytest

from super_node.cli.backup.backup import BackupError, _check_target
from super_node.cli.payouts.spreadsheet import SpreadsheetError, check_target
from tests.raft.storage.test_disk import unreadable as unreadable


def test_by_a_backup(unreadable: Path) -> None:
    with pytest.raises(BackupError, match=unreadable.name):
        _check_target(unreadable, force=False)


def test_by_a_spreadsheet(unreadable: Path) -> None:
    with pytest.raises(SpreadsheetError, match=unreadable.name):
        check_target(unreadable, "rewards")
