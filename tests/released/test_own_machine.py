"""What a release has stored for a user's StateMachine opens whole in this one."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from super_node.raft.values.replies import decode_failure, encode_exception
from tests.released.own_machine.recording import COMMANDS, HERE, new_node

ARCHIVES = sorted(HERE.glob("*.tar.gz"))


@pytest.mark.parametrize("snapshots_kept", [2, 1, 0])
@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda archive: archive.name)
def test_every_value_is_unchanged(tmp_path: Path, archive: Path, snapshots_kept: int) -> None:
    shutil.unpack_archive(archive, tmp_path)
    snapshots = sorted(tmp_path.glob("node-1/*.snap"))
    assert len(snapshots) == 2
    for snapshot in snapshots[snapshots_kept:]:
        snapshot.unlink()

    node = new_node(tmp_path)
    node.start()
    try:
        assert node.propose("later", timeout=60).result() == "later"
        # repr shows the types, the sign of zero and the order of a dict.
        assert repr(node.query(None, timeout=60).result()) == repr([*COMMANDS, "later"])
    finally:
        node.stop()


def test_there_is_a_recording() -> None:
    assert ARCHIVES


def test_a_failure_keeps_its_encoding() -> None:
    """Sessions store it, and nodes of different releases send it to each other."""
    reply = b"\xc1\x94\xa6RAISED\xaaValueError\xa2no\xa0"
    assert encode_exception(ValueError("no")) == reply
    assert str(decode_failure(reply, is_command=True)) == "ValueError: no"
