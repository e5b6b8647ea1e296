"""Records this release's data directories: `python -m tests.released.own_machine`, or `make released`."""

from tests.released.own_machine import recording, typed_recording

recording.record()
typed_recording.record()
