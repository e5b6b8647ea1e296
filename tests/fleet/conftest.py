"""Fixtures of the fleet's tests, which run a node on the worker's test bench."""

from tests.raft.worker.conftest import every_node_ends  # noqa: F401
