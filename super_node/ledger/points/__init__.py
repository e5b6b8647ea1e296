"""Rewards, penalties, balances and claims."""
