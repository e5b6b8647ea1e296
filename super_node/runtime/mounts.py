"""Detects a directory whose file system is not mounted, so that its files would go to the local disk."""

from __future__ import annotations

import os
from pathlib import Path

FSTAB = Path("/etc/fstab")


def missing_mount(directory: Path) -> Path | None:
    """Return the mount point of /etc/fstab above a directory, which need not exist, if it is not mounted."""
    try:
        lines = FSTAB.read_text(errors="replace").splitlines()
    except OSError:
        return None

    real = Path(os.path.realpath(directory))
    for line in lines:
        fields = line.split()
        if len(fields) < 4 or fields[0].startswith("#"):
            continue
        if not {"bind", "rbind"}.isdisjoint(fields[3].split(",")):
            continue  # ismount compares devices, and a bind mount can have the device of its parent
        mount_point = Path(fields[1].replace("\\040", " "))
        if real.is_relative_to(mount_point) and not os.path.ismount(mount_point):
            return mount_point
    return None
