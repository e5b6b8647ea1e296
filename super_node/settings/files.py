"""Where config.yaml is, and what to do if it is missing."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from super_node.raft.settings.files import read_yaml
from super_node.runtime.program import PROGRAM, ROOT

SERVICE_CONFIG = Path("/etc/super-node/config.yaml")  # where deploy/install.sh puts it


def shipped_file() -> Path:
    """The commented config.yaml that comes with the program."""
    return ROOT / "config.yaml"


def read_config(path: Path) -> dict[str, Any]:
    """The mapping in a YAML file ({} when empty). Raises ConfigError naming the file, and the line if any."""
    if_missing = f"go to your cluster's folder, or create a cluster with `{PROGRAM} init`"
    if os.access(SERVICE_CONFIG, os.F_OK):
        if_missing = (
            f"go to {SERVICE_CONFIG.parent}, add --config {SERVICE_CONFIG}, "
            f"or create a cluster with `{PROGRAM} init`"
        )
    return read_yaml(path, if_missing)
