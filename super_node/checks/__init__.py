"""Probes followers' services, in a process beside the node."""
