"""The commands `payout`, `payouts` and `rewards`."""
