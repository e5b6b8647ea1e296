"""Everything around a node's Raft loop: its files and ports, its certificates, and its monitoring."""
