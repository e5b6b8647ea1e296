"""Decides which follower or owner of the cluster each one in a file is.

The result must not depend on how much of the file an interrupted run has applied. That is why a rename needs
a URL or an e-mail address that occurs only once in the whole file, and not only once among the new names.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from decimal import Decimal
from typing import NamedTuple, TypeVar

from super_node.operations.fleet.ids import new_ids
from super_node.operations.fleet.roster import folded
from super_node.operations.fleet.sheet import SheetProblem

_NUMBER = re.compile(r"[0-9]+([.,][0-9]+)?(e[+-]?[0-9]{1,3})?", re.IGNORECASE)
_Item = TypeVar("_Item")
_Key = TypeVar("_Key", bound=Hashable)


class MatchedKind(NamedTuple):
    """What differs between followers and owners: the words for messages, and the parser of an id."""

    noun: str
    name_column: str
    id_column: str
    trait: str
    parse_id: Callable[[bytes], str]


class SubjectInFile(NamedTuple):
    """A follower or an owner in the file. `trait` is its URL or e-mail address. Any text may be empty."""

    row: int
    id: str
    name: str
    trait: str


class SubjectInCluster(NamedTuple):
    """A follower or an owner in the cluster."""

    id: str
    name: str
    trait: str
    retired: bool = False
    former_names: tuple[str, ...] = ()


class Matching:
    """`ids` has the id of each wanted one, old or new. `absent`: the known ones that the file lacks.

    `doubtful`: the places of the new ones that have the trait of an absent one, but are not clearly a rename.
    `by_trait`: the places of those that only their trait has matched.
    With `prune`, the absent ones are about to be retired, so their names are free."""

    def __init__(
        self,
        kind: MatchedKind,
        wanted: Sequence[SubjectInFile],
        known: Iterable[SubjectInCluster],
        *,
        prune: bool,
    ) -> None:
        self._kind, self._wanted = kind, wanted
        self._known = {each.id: each for each in known}
        self.absent = dict(self._known)
        self.ids = [each.id for each in wanted]
        self.doubtful: set[int] = set()
        self.by_trait: set[int] = set()
        self.errors: list[SheetProblem] = []
        self.warnings: list[SheetProblem] = []
        self._by_id()
        self._by_name(str)
        self._by_name(folded)
        self._by_former_name()
        self._refuse_altered_numbers()
        self._by_trait()
        self._refuse_similar_names(prune)
        new = self._unmatched()
        names = [wanted[at].name for at in new]
        for at, new_id in zip(new, new_ids(names, [*self._known, *self.ids], kind.parse_id), strict=True):
            self.ids[at] = new_id

    def _unmatched(self) -> list[int]:
        return [at for at, each in enumerate(self.ids) if not each]

    def _match(self, at: int, known: SubjectInCluster) -> None:
        self.ids[at] = known.id
        self.absent.pop(known.id, None)

    def _by_id(self) -> None:
        for each in self._wanted:
            self.absent.pop(each.id, None)

    def _by_name(self, key: Callable[[str], str]) -> None:
        if not (unmatched := self._unmatched()):
            return
        by_name = grouped(self.absent.values(), lambda each: key(each.name))
        for at in unmatched:
            row, _, name, _ = self._wanted[at]
            found = by_name.pop(key(name), [])
            found = [each for each in found if not each.retired] or found
            if len(found) > 1:
                ids = " or ".join(each.id for each in found[:5])
                fix = f"enter the right id, {ids}, in the column {self._kind.id_column}"
                message = f"{len(found)} {self._kind.noun}s are named {name!r}: {fix}"
                self.errors.append(SheetProblem(row, self._kind.name_column, message))
            if found:
                self._match(at, found[0])

    def _by_former_name(self) -> None:
        """A file from before a rename in the browser would otherwise add a duplicate."""
        renamed = {folded(name): each for each in self.absent.values() for name in each.former_names}
        for at in self._unmatched() if renamed else ():
            known = renamed.get(folded(self._wanted[at].name))
            if known and known.id in self.absent:
                self._match(at, known)

    def _refuse_altered_numbers(self) -> None:
        """A spreadsheet saves 0042 as 42, and 1.10 as 1.1."""
        kind, absent = self._kind, self.absent.values()
        by_id = {_number(each.id): each for each in absent}
        by_name = {_number(each.name): each for each in absent}
        for at, each in enumerate(self._wanted):
            text = each.id or each.name
            if self.ids[at] in self._known or re.match("0[0-9]", text) or (number := _number(text)) is None:
                continue
            if known := (by_id if each.id else by_name).get(number):
                column, was = (kind.id_column, known.id) if each.id else (kind.name_column, known.name)
                message = (
                    f"{text} is new, and the {kind.noun} {was} is missing. If a spreadsheet changed it, "
                    f"type '{was} with the apostrophe; otherwise give this row a non-numeric id"
                )
                self.errors.append(SheetProblem(each.row, column, message))

    def _by_trait(self) -> None:
        kind, uses = self._kind, Counter(each.trait for each in self._wanted)
        enrolled = (each for each in self.absent.values() if each.trait and not each.retired)
        by_trait = grouped(enrolled, lambda each: each.trait)
        for at in self._unmatched():
            row, _, name, trait = self._wanted[at]
            found = by_trait.get(trait, [])
            if len(found) == 1 and uses[trait] == 1:
                self.by_trait.add(at)
                self._match(at, found[0])
            elif found:
                self.doubtful.add(at)
                message = (
                    f"{name!r} is added as a new {kind.noun}, because several share its {kind.trait}. If "
                    f"it is {found[0].name!r} renamed, enter {found[0].id} in the column {kind.id_column}"
                )
                self.warnings.append(SheetProblem(row, kind.name_column, message))

    def _refuse_similar_names(self, prune: bool) -> None:
        kind = self._kind
        names = [
            Spelling(each.row, each.name, known is not None and known.name == each.name)
            for each, known in zip(self._wanted, map(self._known.get, self.ids), strict=True)
            if each.name
        ]
        staying = {each.name: each.id for each in self.absent.values() if not (prune or each.retired)}
        for each, other in similar(names, staying):
            fix = "use one spelling" if kind.noun == "owner" and other.text != each.text else "rename one"
            where = f"in row {other.row}"
            if not other.row:
                where = f"in the cluster (id {staying[other.text]})"
            elif kind.noun != "owner" and other.text != each.text:
                fix = f"use one spelling for two checks of one {kind.noun}, or rename one to pay two"
            message = f"{each.text!r} {likeness(each, other)} {where}: {fix}"
            self.errors.append(SheetProblem(each.row, kind.name_column, message))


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


def grouped(items: Iterable[_Item], key: Callable[[_Item], _Key]) -> dict[_Key, list[_Item]]:
    """Return the items by their keys, in their order."""
    groups = defaultdict(list)
    for item in items:
        groups[key(item)].append(item)
    return dict(groups)


def _number(text: str) -> Decimal | None:
    return Decimal(text.replace(",", ".")) if _NUMBER.fullmatch(text) else None
