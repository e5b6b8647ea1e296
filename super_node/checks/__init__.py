"""Probes followers' services, in a process beside the node.

schedule.py starts a probe, and probe.py runs it. fleet/health_checks.py sends the finding to the leader, and
ledger/turns/ decides the turn.
"""
