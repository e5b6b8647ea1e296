"""Logs that each release has applied with its own state machine, and the results that it computed.

scenarios/*.txt have the commands, recorder.py explains their syntax, and RELEASE.json.xz has the results.
"""
