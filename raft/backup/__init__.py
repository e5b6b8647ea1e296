"""Backups of a cluster that replicates a user's StateMachine, and the new cluster that a restore founds.

file.py         the format of a backup, its reader and its writer
sources.py      takes a backup from a node's snapshot stream, or from a stopped node's data directory
restore.py      turns a backup into the data directories of a new cluster
directories.py  creates such directories atomically

This package never has the user's class. The state and the commands are opaque bytes.
"""
