"""Connects the product to the Raft, and manages a node's ports, certificates, backups and monitoring."""
