"""RaftClient, a caller that is no member of the cluster. Start reading at handle.py."""
