"""Encodes a user's commands, results, errors and states. Start reading at codec.py."""
