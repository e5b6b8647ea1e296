"""confirmed.json."""

from __future__ import annotations

from pathlib import Path

import pytest

from raft.storage.confirmed import NAME, ConfirmedFile


@pytest.mark.parametrize("damage", [b"\0" * 40, b'{"a":[3,', b'{"\xff":[3,9]}', b'{"a":[3,-9]}'])
def test_a_damaged_file_is_named_and_written_anew(
    tmp_path: Path, damage: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / NAME).write_bytes(damage)
    file = ConfirmedFile(tmp_path)
    assert file.marks == {} and NAME in caplog.text
    file.save({"a": (3, 9)})
    assert ConfirmedFile(tmp_path).marks == {"a": (3, 9)}
