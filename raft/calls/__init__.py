"""What RaftNode and RaftClient share: a call, its future, and its messages. Start reading at calls.py."""
