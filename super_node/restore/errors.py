"""The error with which a restore ends. The Raft's part of a restore raises it too."""

from super_node.raft.backup.errors import RestoreError

__all__ = ["RestoreError"]
