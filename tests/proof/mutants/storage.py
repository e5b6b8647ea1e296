"""Bugs put back into raft/storage, by file, and into the worker's handling of a damaged snapshot."""

from __future__ import annotations

from tests.proof.mutants.catalogue import Mutant

MUTANTS = (
    Mutant(
        50,
        "raft/storage/confirmed.py",
        "{OWN: (0, committed_index),",
        "{OWN: (0, 0),",
        "the committed index is not saved, so a shortened log goes unnoticed",
    ),
    Mutant(
        1,
        "raft/storage/disk.py",
        "            disk.fsync(fd)\n"
        "        finally:\n"
        "            disk.close(fd)\n"
        "        disk.rename(temporary, path)\n",
        "            pass\n"
        "        finally:\n"
        "            disk.close(fd)\n"
        "        disk.rename(temporary, path)\n",
        "term and vote get their name before they are fsynced",
    ),
    Mutant(
        1,
        "raft/storage/hard_state.py",
        "            replace_file(self._disk, self.path, encode_hard_state(state), reserved=reserved)\n",
        "            pass\n",
        "term and vote are never written",
    ),
    Mutant(
        0,
        "raft/storage/hard_state.py",
        "        reserved = self._reserved\n        self._reserved = False\n",
        "        reserved = self._reserved\n",
        "a file that was reserved once counts as reserved for ever",
    ),
    Mutant(
        46,
        "raft/storage/disk.py",
        "            if written != len(data):\n",
        "            if written < 0:\n",
        "a write that found the disk full counts as done",
    ),
    Mutant(
        51,
        "raft/storage/disk.py",
        "                raise SyncError(error.errno, error.strerror) from error\n",
        "                self.fdatasync(fd)\n",
        "a failed fsync is tried again",
    ),
    Mutant(
        46,
        "raft/storage/log_store.py",
        "            self._cut(old_last_index + 1)\n",
        "",
        "what a full disk took of a write stays behind the log",
    ),
    Mutant(
        47,
        "raft/storage/log_store.py",
        "                if not is_full(error):\n",
        "                if error:\n",
        "a full disk kills the log",
    ),
    Mutant(
        50,
        "raft/storage/log_store.py",
        "segment.end, sync=self._fsync)",
        "segment.end)",
        "entries are acknowledged without an fsync",
    ),
    Mutant(
        51,
        "raft/storage/log_store.py",
        "        if is_full(error) and not isinstance(error, SyncError):\n",
        "        if is_full(error):\n",
        "a full disk that the fsync tells of is outlived",
    ),
    Mutant(
        0,
        "raft/storage/log_store.py",
        "        while len(self._segments) > 1 and self._segments[0].last_index <= upto_index:\n",
        "        while len(self._segments) > 1 and self._segments[0].first_index <= upto_index:\n",
        "compaction removes a file whose end no snapshot covers",
    ),
    Mutant(
        48,
        "raft/storage/recovery.py",
        "        segments.cut(self._disk, segment, fault.bad_index)\n",
        "        segment.end = segment.capacity = len(read_part(self._disk, segment.path))\n",
        "the log goes on behind a torn tail",
    ),
    Mutant(
        49,
        "raft/storage/recovery.py",
        "                self._raise_if_corrupt(fault)\n",
        "                pass\n",
        "a damaged record is taken for the end of the log",
    ),
    Mutant(
        50,
        "raft/storage/recovery.py",
        "            self._raise_if_shortened(committed_index)\n",
        "",
        "a shortened log opens without its committed entries",
    ),
    Mutant(
        50,
        "raft/storage/recovery.py",
        "            if fsync:\n                self._make_durable()\n",
        "",
        "what was found is taken for durable",
    ),
    Mutant(
        51,
        "raft/storage/recovery.py",
        "self._disk.write(fd, self._disk.pread(fd, segment.end - start, start), start, sync=True)",
        "self._disk.fdatasync(fd)",
        "after a failed fsync the pages that count as clean are only fsynced",
    ),
    Mutant(
        0,
        "raft/storage/recovery.py",
        "        segments.remove(disk, directory, log_segments[-1])\n        log_segments.pop()\n",
        "        segments.remove(disk, directory, log_segments[0])\n        del log_segments[0]\n",
        "a log that a snapshot replaces is removed from its beginning",
    ),
    Mutant(
        0,
        "raft/storage/recovery.py",
        "        if self.last_index < index or (first_index <= index and self.terms.term(index) != term):\n",
        "        if self.last_index < index:\n",
        "after a crash in an install the log goes on with another entry than the snapshot's",
    ),
    Mutant(
        0,
        "raft/storage/segments.py",
        "    try:\n"
        "        disk.fsync_dir(directory)\n"
        "    except OSError as error:\n"
        '        raise StorageError(f"{path}: cannot fsync its directory: {error}") from error\n'
        "    file.path = ",
        "    file.path = ",
        "a new segment's name is not made durable",
    ),
    Mutant(
        0,
        "raft/storage/segments.py",
        "        disk.truncate(fd, position)\n        disk.fsync(fd)\n",
        "        disk.truncate(fd, position)\n",
        "a truncation is not made durable",
    ),
    Mutant(
        44,
        "raft/storage/snapshots.py",
        "            self._disk.fsync(fd)\n            self._close()\n",
        "            self._close()\n",
        "a snapshot gets its name before it is fsynced",
    ),
    Mutant(
        44,
        "raft/storage/snapshots.py",
        "self._directory / temporary_name(index, incoming=incoming))",
        "self._directory / snapshot_name(index))",
        "a snapshot is written under its final name",
    ),
    Mutant(
        0,
        "raft/storage/snapshots.py",
        '        with _as_storage_error(path, "fsync its directory"):\n'
        "            self._disk.fsync_dir(path.parent)\n",
        "",
        "a snapshot's name is not made durable",
    ),
    Mutant(
        0,
        "raft/worker/snapshot_sender.py",
        "            self.was_discarded = True\n",
        "            pass\n",
        "a damaged snapshot is never verified, and is sent forever",
    ),
    Mutant(
        0,
        "raft/worker/snapshot_sender.py",
        '.ljust(size, b"\\0")',
        "",
        "a damaged snapshot that has shrunk is never sent to its end",
    ),
    Mutant(
        0,
        "raft/worker/snapshots.py",
        "        if self._is_damaged or self._is_purge_due():\n",
        "        if self._is_purge_due():\n",
        "a damaged snapshot is given up, but never replaced",
    ),
)
