"""Reads tables as people save them: CSV with any separator, and xlsx. Start with reader.py."""
