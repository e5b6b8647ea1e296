"""A PagedList holds what a list holds, whether its pages are in memory or in a file."""

from __future__ import annotations

import errno
import os
import tracemalloc
import weakref
from functools import partial
from pathlib import Path
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from super_node.ledger import paged_list
from super_node.ledger.paged_list import PagedDict, PagedList
from super_node.ledger.points.claims import Claims, PayoutClaim
from super_node.machine.machine import Machine
from super_node.runtime import page_file
from super_node.runtime.page_file import PageFile


@pytest.fixture(autouse=True)
def small_pages(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(paged_list, "KEPT_PAGES", 1)
    monkeypatch.setattr(page_file, "WRITE_BYTES", 20)
    monkeypatch.setattr(paged_list, "new_pages", partial(PageFile, tmp_path))


def open_files(directory: Path, pid: int | str = "self") -> list[Path]:
    return [each for each in Path(f"/proc/{pid}/fd").iterdir() if each.resolve().parent == directory]


@given(st.lists(st.lists(st.integers(0, 999), max_size=30) | st.integers(0, 30)), st.slices(40))
def test_it_holds_what_a_list_holds(changes: list[list[int] | int], part: slice) -> None:
    paged, plain = PagedList[int](int, 3), []
    for change in changes:
        if isinstance(change, int):
            paged.drop_first(change)
            del plain[:change]
        else:
            paged.extend(change)
            plain += change
        assert (list(paged), [*reversed(paged)], paged[part]) == (plain, plain[::-1], plain[part])


@given(st.lists(st.tuples(st.text("abc", max_size=2), st.binary())))
def test_a_paged_dict_has_the_order_of_a_dict(rows: list[tuple[str, bytes]]) -> None:
    paged = PagedDict[bytes](bytes)
    paged.update(rows)
    assert list(paged.items()) == list(dict(rows).items())


def test_the_file_has_no_name_and_is_released_with_its_last_row(tmp_path: Path) -> None:
    paged = PagedList[int](int, 3)
    paged.extend(range(100))
    assert open_files(tmp_path) and not list(tmp_path.iterdir())
    paged.drop_first(99)
    assert list(paged) == [99] and not open_files(tmp_path)


@pytest.mark.parametrize("full", [OSError(errno.ENOSPC, "no space"), lambda *_: 1])
def test_a_full_disk_loses_no_row(full: object, tmp_path: Path) -> None:
    paged = PagedList[int](int, 3)
    paged.extend(range(50))
    with mock.patch("os.pwrite", side_effect=full):
        paged.extend(range(50, 100))
    assert list(paged) == list(range(100))
    paged.extend(range(100, 1000))
    assert list(paged) == list(range(1000)) and open_files(tmp_path)[0].stat().st_size > 3000


def test_it_leaves_the_last_free_space_to_the_log(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(page_file, "SPARED_BYTES", 2**62)
    paged = PagedList[int](int, 3)
    paged.extend(range(100))
    assert list(paged) == list(range(100)) and open_files(tmp_path)[0].stat().st_size == 0


def test_an_installed_state_is_freed_when_the_next_one_replaces_it() -> None:
    """Its page files are closed with it. A node seldom collects cycles."""
    machine, installed = Machine("test"), Machine("test")
    ledger = weakref.ref(installed.ledger)
    machine.become(installed)
    del installed
    machine.become(Machine("test"))
    assert ledger() is None


def test_payouts_to_few_followers_take_little_memory() -> None:
    def claim(payout: str, follower: int) -> PayoutClaim:
        return PayoutClaim(
            id=payout,
            payout=payout,
            node=f"f{follower}",
            amount=1,
            at=1,
            accepted=True,
            balance=0,
            penalty=0,
            applied_index=1,
        )

    claims = Claims()
    for follower in range(10_000):
        claims.add(claim("all", follower))
    tracemalloc.start()
    for day in range(100):
        claims.add(claim(f"day-{day}", 9999 - day))
    used = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    assert used < 100 * 4000
    assert claims.find("f9998", "day-1") == claim("day-1", 9998) and claims.find("f9999", "day-1") is None


def test_a_damaged_page_is_not_read(tmp_path: Path) -> None:
    paged = PagedList[int](int, 3)
    paged.extend(range(100))
    os.pwrite(int(open_files(tmp_path)[0].name), b"\x07", 5)
    with pytest.raises(RuntimeError, match="damaged"):
        paged[0]
