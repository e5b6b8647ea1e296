"""Formats numbers for people, and reads them as people type them."""
