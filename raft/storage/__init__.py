"""A node's files on disk. node_storage.py opens them, and record.py specifies the log's format."""
