"""Brings a ledger from a backup up to date, from MongoDB's history or from a payout's list."""
