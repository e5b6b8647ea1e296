"""Joins a user's machine, calls and clients to a node. Start reading at application.py."""
