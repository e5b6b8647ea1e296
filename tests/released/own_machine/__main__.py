"""Records this release's data directory: `python -m tests.released.own_machine`, or `make released`."""

from tests.released.own_machine.recording import record

record()
