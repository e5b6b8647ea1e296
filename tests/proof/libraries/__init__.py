"""Tests the Redis libraries on real nodes: `make libraries`."""
