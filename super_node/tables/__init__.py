"""Reads tables as people save them: CSV with any separator and encoding, and xlsx. Start with reader.py."""
