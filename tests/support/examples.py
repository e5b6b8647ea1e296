"""How many generated inputs a test tries: all in `make proof`, a quarter in CI, and fewer in `make test`."""

from hypothesis import settings

ALL, QUICK, FEW = 100, 25, 8  # `max_examples` of the profiles in tests/conftest.py


def examples(number: int) -> int:
    """Return the current profile's share of `number`."""
    return -(-number * settings().max_examples // ALL)
