from tests.raft.adapter.conftest import nodes

__all__ = ["nodes"]
