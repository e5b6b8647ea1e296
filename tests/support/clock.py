"""The time at which the injected clocks of tests start."""

START_MS = 1_700_000_000_000
