"""Reads the ledger for clients, pages and metrics. Nothing here changes it."""
