"""The Raft algorithm, as pure code that takes events and returns effects. Start reading at core.py."""
