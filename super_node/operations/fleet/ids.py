"""Derives the ids of new followers and owners from their names."""

from __future__ import annotations

import hashlib
import re
import unicodedata
from collections.abc import Callable, Iterable, Sequence
from itertools import count

from super_node.commands import RefusedError
from super_node.ledger.arguments import MEMBER_PREFIX

_MAX_STEM = 48  # leaves room for the hash, also in an owner's id
_RESERVED = ("default",)  # a follower's login has the follower's id, and this user always exists


def new_ids(names: Sequence[str], taken: Iterable[str], parse: Callable[[bytes], str]) -> list[str]:
    """Return an unused id that `parse` accepts for each name. A name that is such an id is its own id.

    If some of the names are enrolled with these ids, a call for the other names returns the same ids again.
    So an interrupted run ends as a complete run does."""
    used = {*taken, *_RESERVED}
    ids = []
    for name in names:
        ids.append(name if name not in used and _is_valid(name, parse) else "")
        used.add(ids[-1])
    used = {each.lower() for each in used}  # ids become file names, and some file systems ignore case
    for at, name in enumerate(names):
        if not ids[at]:
            ids[at] = _derived(name, used, parse)
            used.add(ids[at])
    return ids


def _derived(name: str, used: set[str], parse: Callable[[bytes], str]) -> str:
    letters, loses_letters = name.casefold(), False
    if not letters.isascii():
        letters = unicodedata.normalize("NFKD", letters)
        letters = "".join(each for each in letters if not unicodedata.combining(each)).lower()
        loses_letters = any(each.isalnum() and not each.isascii() for each in letters)
    stem = "-".join(re.findall("[a-z0-9]+", letters))
    if f"{stem}-".startswith(MEMBER_PREFIX):
        stem = f"node_{stem[len(MEMBER_PREFIX) :]}"
    if len(stem) <= _MAX_STEM and not loses_letters and stem not in used and _is_valid(stem, parse):
        return stem
    stem = stem[:_MAX_STEM].rstrip("-") or "id"
    hashes = (hashlib.sha256(f"{attempt} {name}".encode()).hexdigest()[:8] for attempt in count())
    return next(candidate for each in hashes if (candidate := f"{stem}-{each}") not in used)


def _is_valid(text: str, parse: Callable[[bytes], str]) -> bool:
    try:
        return " " not in text and parse(text.encode()) == text  # raising is slow, and spaces are common
    except RefusedError:
        return False
