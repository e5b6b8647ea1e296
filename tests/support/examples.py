"""How many inputs a test tries: all in `make proof`, a quarter in CI, and fewer in `make test`."""

from collections.abc import Callable, Collection

from hypothesis import settings

ALL, QUICK, FEW = 100, 25, 5  # `max_examples` of the profiles in tests/conftest.py


def examples(number: int) -> int:
    """Return the current profile's share of `number`."""
    return -(-number * settings().max_examples // ALL)


def all_in_ci(number: int) -> int:
    """Return `number`, or a fifth of it in `make test`."""
    return min(number, examples(number * ALL // QUICK))


def for_each[Case](
    cases: Collection[Case], name: Callable[[Case], object] = repr
) -> Callable[[Callable[[Case], None]], Callable[[], None]]:
    """Like `parametrize`, but in one test, for cases that take less time than pytest needs to report one.

    A failure names its case."""

    def decorate(check: Callable[[Case], None]) -> Callable[[], None]:
        def test() -> None:
            assert cases
            for case in cases:
                try:
                    check(case)
                except BaseException as error:  # pytest's own failures are no Exception
                    error.add_note(f"case: {name(case)}")
                    raise

        return test

    return decorate
