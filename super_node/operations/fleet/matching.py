"""Decides which follower or owner of the cluster each one in a file is.

The result must not depend on how much of the file an interrupted run has applied. That is why a rename needs
a URL that occurs only once in the whole file, and not only once among the new names.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from decimal import Decimal
from typing import NamedTuple

from super_node.operations.fleet.ids import new_ids
from super_node.operations.fleet.roster import folded
from super_node.operations.fleet.sheet import SheetProblem

_NUMBER = re.compile(r"[0-9]+([.,][0-9]+)?(e[+-]?[0-9]{1,3})?", re.IGNORECASE)


class MatchedKind(NamedTuple):
    """What differs between followers and owners: the words for messages, and the parser of an id."""

    noun: str
    name_column: str
    id_column: str
    parse_id: Callable[[bytes], str]


class SubjectInFile(NamedTuple):
    """A follower or an owner in the file. `trait` is a follower's URL. Any text may be empty."""

    row: int
    id: str
    name: str
    trait: str = ""


class SubjectInCluster(NamedTuple):
    """A follower or an owner in the cluster."""

    id: str
    name: str
    trait: str = ""
    retired: bool = False
    former_names: tuple[str, ...] = ()


class Matching:
    """Matches the subjects in a file, which are followers or owners, with the subjects in the cluster.

    `ids`: the existing or new id of each subject in `wanted`.
    `absent`: the cluster's subjects that the file lacks.
    `by_trait`: the positions of the subjects that only their trait has matched.
    With `prune`, the absent subjects are about to be retired, so their names are free."""

    def __init__(
        self,
        kind: MatchedKind,
        wanted: Sequence[SubjectInFile],
        in_cluster: Iterable[SubjectInCluster],
        *,
        prune: bool,
    ) -> None:
        self._kind = kind
        self._wanted = wanted
        self._in_cluster = {stored.id: stored for stored in in_cluster}
        self.absent = dict(self._in_cluster)
        self.ids = [subject.id for subject in wanted]
        self.by_trait: set[int] = set()
        self.errors: list[SheetProblem] = []

        self._by_id()
        self._by_name(str)
        self._by_name(folded)
        self._by_former_name()
        self._refuse_altered_numbers()
        self._by_trait()
        self._refuse_similar_names(prune)

        unmatched = self._unmatched()
        names = [wanted[position].name for position in unmatched]
        taken_ids = list(self._in_cluster) + self.ids
        for position, new_id in zip(unmatched, new_ids(names, taken_ids, kind.parse_id), strict=True):
            self.ids[position] = new_id

    def _unmatched(self) -> list[int]:
        return [position for position, subject_id in enumerate(self.ids) if not subject_id]

    def _match(self, position: int, stored: SubjectInCluster) -> None:
        self.ids[position] = stored.id
        self.absent.pop(stored.id, None)

    def _by_id(self) -> None:
        for subject in self._wanted:
            self.absent.pop(subject.id, None)

    def _by_name(self, key: Callable[[str], str]) -> None:
        """Match the names that have the same key. An enrolled subject is preferred to a retired subject."""
        unmatched = self._unmatched()
        if not unmatched:
            return

        by_name = grouped(self.absent.values(), lambda stored: key(stored.name))
        for position in unmatched:
            subject = self._wanted[position]
            namesakes = by_name.pop(key(subject.name), [])
            enrolled = [stored for stored in namesakes if not stored.retired]
            candidates = enrolled or namesakes

            if len(candidates) > 1:
                ids = " or ".join(candidate.id for candidate in candidates[:5])
                fix = f"enter the right id, {ids}, in the column {self._kind.id_column}"
                message = f"{len(candidates)} {self._kind.noun}s are named {subject.name!r}: {fix}"
                self.errors.append(SheetProblem(subject.row, self._kind.name_column, message))
            if candidates:
                self._match(position, candidates[0])

    def _by_former_name(self) -> None:
        """Match former names. A file from before a rename elsewhere would otherwise add a duplicate."""
        by_former_name = {}
        for stored in self.absent.values():
            for name in stored.former_names:
                by_former_name[folded(name)] = stored
        if not by_former_name:
            return

        for position in self._unmatched():
            renamed = by_former_name.get(folded(self._wanted[position].name))
            if renamed and renamed.id in self.absent:
                self._match(position, renamed)

    def _refuse_altered_numbers(self) -> None:
        """Refuse a new id or name that is the same number as that of an absent subject.

        A spreadsheet saves 0042 as 42, and 1.10 as 1.1."""
        kind = self._kind
        by_id = {_number(stored.id): stored for stored in self.absent.values()}
        by_name = {_number(stored.name): stored for stored in self.absent.values()}

        for position, subject in enumerate(self._wanted):
            text = subject.id or subject.name
            if self.ids[position] in self._in_cluster or re.match("0[0-9]", text):
                continue
            number = _number(text)
            if number is None:
                continue

            if subject.id and number in by_id:
                column = kind.id_column
                original = by_id[number].id
            elif not subject.id and number in by_name:
                column = kind.name_column
                original = by_name[number].name
            else:
                continue

            message = (
                f"{text} is new, and the {kind.noun} {original} is missing. If a spreadsheet changed it, "
                f"type '{original} with the apostrophe; otherwise give this row a non-numeric id"
            )
            self.errors.append(SheetProblem(subject.row, column, message))

    def _by_trait(self) -> None:
        """Match a renamed subject by its trait, and refuse it if several subjects share that trait."""
        kind = self._kind
        count_in_file = Counter(subject.trait for subject in self._wanted)
        enrolled = [stored for stored in self.absent.values() if stored.trait and not stored.retired]
        by_trait = grouped(enrolled, lambda stored: stored.trait)

        for position in self._unmatched():
            row, _, name, trait = self._wanted[position]
            candidates = by_trait.get(trait)
            if not candidates:
                continue

            candidate = candidates[0]
            if len(candidates) == 1 and count_in_file[trait] == 1:
                self.by_trait.add(position)
                self._match(position, candidate)
            else:
                message = (
                    f"{name!r} may be new, or {candidate.name!r} renamed, because several share its URL: in "
                    f"the column {kind.id_column}, enter a new id, or {candidate.id} for a rename"
                )
                self.errors.append(SheetProblem(row, kind.name_column, message))

    def _refuse_similar_names(self, prune: bool) -> None:
        """Refuse a new name that differs from another name at most in case, spacing or Unicode form."""
        kind = self._kind
        spellings = []
        for subject, subject_id in zip(self._wanted, self.ids, strict=True):
            if subject.name:
                current = self._in_cluster.get(subject_id)
                is_stored = current is not None and current.name == subject.name
                spellings.append(Spelling(subject.row, subject.name, is_stored))

        staying_ids = {}  # by name
        if not prune:
            staying_ids = {stored.name: stored.id for stored in self.absent.values() if not stored.retired}

        for spelling, other in similar(spellings, staying_ids):
            if other.text == spelling.text:
                fix = "rename one"
            elif kind.noun == "owner":
                fix = "use one spelling"
            elif other.row:
                fix = f"use one spelling for two checks of one {kind.noun}, or rename one to pay two"
            else:
                fix = "rename one"

            where = f"in row {other.row}" if other.row else f"in the cluster (id {staying_ids[other.text]})"
            message = f"{spelling.text!r} {likeness(spelling, other)} {where}: {fix}"
            self.errors.append(SheetProblem(spelling.row, kind.name_column, message))


class Spelling(NamedTuple):
    """A name and its first row, or 0 outside of the file. is_stored: the cluster already has it so."""

    row: int
    text: str
    is_stored: bool


def similar(names: Iterable[Spelling], outside: Iterable[str]) -> Iterator[tuple[Spelling, Spelling]]:
    """Yield each new name with another name from which it differs at most in case, spacing or normalization.

    Names that the cluster already has are never yielded, so an export always applies."""
    everything = [*names, *(Spelling(0, each, True) for each in outside)]
    for alike in grouped(everything, lambda each: folded(each.text)).values():
        if len(alike) > 1:
            first = next((each for each in alike if each.is_stored), alike[0])
            yield from ((each, first) for each in alike if each is not first and not each.is_stored)


def likeness(one: Spelling, other: Spelling) -> str:
    """Return the words that say how two similar names relate."""
    if one.text == other.text:
        return "is also the name"
    return f"differs only in case, spacing or Unicode form from {other.text!r}"


def grouped[Item, Key: Hashable](items: Iterable[Item], key: Callable[[Item], Key]) -> dict[Key, list[Item]]:
    """Return the items by their keys, in their order."""
    groups = defaultdict(list)
    for item in items:
        groups[key(item)].append(item)
    return dict(groups)


def _number(text: str) -> Decimal | None:
    return Decimal(text.replace(",", ".")) if _NUMBER.fullmatch(text) else None
