"""Builds the wheel of super node with the code of raft/setup.py. pyproject.toml describes everything else.

`super-node --version` prints whether the installed program is compiled.
"""

from __future__ import annotations

import sys
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path

RAFT_SETUP = Path(__file__).parent / "super_node/raft/setup.py"
if not RAFT_SETUP.is_file():
    sys.exit("super node: super_node/raft must be a symbolic link to raft/: install from a git clone or URL")

# A build does not have the checkout on sys.path.
spec = spec_from_file_location("raft_setup", RAFT_SETUP)
raft_setup = module_from_spec(spec)
spec.loader.exec_module(raft_setup)

COMPILED = (
    "clients/_speedups.c", "clients/connection.py", "clients/dispatch.py", "clients/loggable.py",
    "clients/port.py", "clients/request.py", "clients/resp.py",
    "database/turn_documents.py",
    "fleet/intervals.py",
    "ledger/handlers.py", "ledger/measurement/explainer.py", "ledger/measurement/health.py",
    "ledger/measurement/next_turn.py", "ledger/measurement/observations.py",
    "ledger/measurement/response_times.py", "ledger/points/scoring.py", "ledger/turns/pipeline.py",
    "machine/keys.py", "machine/keyspace.py", "machine/machine.py", "machine/script_table.py",
    "machine/scripts.py", "machine/strings.py",
    "node.py", "server/application.py", "server/key_reads.py",
    "status/meter.py",
    *(f"raft/{name}" for name in raft_setup.COMPILED),
)  # fmt: skip

if __name__ == "__main__":
    raft_setup.build("super_node", Path("super_node"), COMPILED)
