"""Finds the directories that systemd's PrivateTmp= hides, and deletes when the service stops."""

from __future__ import annotations

import os
from pathlib import Path

MOUNTS = Path("/proc/self/mountinfo")


def is_in_private_tmp(path: str) -> bool:
    """Whether a path, which need not exist, lies in a /tmp or /var/tmp that only this service has."""
    try:
        mounts = [line.split() for line in MOUNTS.read_text(errors="replace").splitlines()]
    except OSError:
        return False

    # The fourth field is the mounted directory, and the fifth is the mount point. A later mount hides an
    # earlier one at the same point.
    roots = {Path(fields[4]): fields[3] for fields in mounts}
    real = Path(os.path.realpath(path))
    root = next((roots[directory] for directory in (real, *real.parents) if directory in roots), "")
    return "/systemd-private-" in root
