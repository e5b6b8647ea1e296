"""confirmed.json."""

from __future__ import annotations

from pathlib import Path

import pytest

from super_node.raft.storage.confirmed import NAME, ConfirmedFile


def test_a_file_with_any_flipped_bit_is_named_and_not_believed(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    ConfirmedFile(tmp_path).save({"a": (3, 9)}, "ours")
    assert ConfirmedFile(tmp_path).marks == {"a": (3, 9)} and not caplog.text
    sound = (tmp_path / NAME).read_bytes()
    for place in range(len(sound)):
        damaged = bytearray(sound)
        damaged[place] ^= 1 << place % 8
        (tmp_path / NAME).write_bytes(damaged)
        found = ConfirmedFile(tmp_path)
        assert (found.marks, found.cluster_id) == ({}, "")
    assert caplog.text.count(NAME) == len(sound)


def test_a_run_that_never_has_a_leader_keeps_the_id_of_the_cluster(tmp_path: Path) -> None:
    ConfirmedFile(tmp_path).save({}, "ours")
    ConfirmedFile(tmp_path).save({"a": (3, 9)}, "")
    assert ConfirmedFile(tmp_path).cluster_id == "ours"
