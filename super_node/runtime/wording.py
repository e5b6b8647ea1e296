"""Words a message of an operation for its reader, as gettext does for a language.

By default a message is for the command line: it names options, ids and UTC, and programs may depend on its
text. Inside `on_page` it names what a browser offers, and uses display names and the plan's time zone.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import NamedTuple

from super_node.runtime.formatting import utc_minute
from super_node.runtime.titles import payout_phrase, period_title

_MAX_NAMED = 20  # in one message


class PageWords(NamedTuple):
    """How a page shows a moment in ms, an owner's id and a service's id.

    expect_services: is given the number of services that a message is about to name."""

    moment: Callable[[int], str]
    owner: Callable[[str], str]
    service: Callable[[str], str]
    expect_services: Callable[[int], None] | None = None


_page: ContextVar[PageWords | None] = ContextVar("page", default=None)


@contextmanager
def on_page(words: PageWords) -> Iterator[None]:
    """Word this thread's messages for a web page."""
    token = _page.set(words)
    try:
        yield
    finally:
        _page.reset(token)


def worded(terminal: str, *, page: str) -> str:
    """Return the text for the current reader."""
    return page if _page.get() else terminal


def moment_label(at_ms: int) -> str:
    """Return a moment for the current reader."""
    return words.moment(at_ms) if (words := _page.get()) else utc_minute(at_ms)


def period_label(name: str) -> str:
    """Return a period's name, or on a page its title, such as "November 2027"."""
    return worded(name, page=period_title(name))


def payout_label(name: str) -> str:
    """Return "payout NAME", or on a page "the payout for November 2027"."""
    return worded(f"payout {name}", page=payout_phrase(name))


def owner_label(owner: str) -> str:
    """Return an owner's id, or on a page the owner's name."""
    return words.owner(owner) if (words := _page.get()) else owner


def user_label(user: str) -> str:
    """Return a user's name for a sentence, in which "by default" would mean something else."""
    return "the default user" if user == "default" else user


def service_labels(followers: Sequence[str]) -> list[str]:
    """Return the `service_label` of each service. A page can read many names faster at once."""
    words = _page.get()
    if words and words.expect_services:
        words.expect_services(len(followers))
    return [service_label(follower) for follower in followers]


def service_label(follower: str) -> str:
    """Return a service's id, or on a page its name."""
    return words.service(follower) if (words := _page.get()) else follower


def abridged(names: Sequence[str], label: Callable[[str], str] = str) -> str:
    """Return the first names for a message, and how many more there are."""
    text = ", ".join(label(name) for name in names[:_MAX_NAMED])
    if len(names) > _MAX_NAMED:
        text += f", and {len(names) - _MAX_NAMED:,} more" + worded(" (see --json)", page="")
    return text
