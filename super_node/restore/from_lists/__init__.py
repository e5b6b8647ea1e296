"""Adds later payouts from their lists: paid_lists.py reads a list, and listed_payouts.py books it."""
