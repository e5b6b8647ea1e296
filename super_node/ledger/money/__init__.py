"""Pay periods, each owner's share of a period, and the recorded payouts. pay/ computes the amounts."""
