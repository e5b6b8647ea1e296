"""Reads the cluster's followers and owners (FLEET LIST, OWNER LIST), and finds them by name or id."""

from __future__ import annotations

import difflib
import unicodedata
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, TypeVar

import msgspec

from super_node.ledger.enrollment.edit_record import Edit
from super_node.runtime.asking import Asker, ClusterError, Paged, ask_pages
from super_node.runtime.wording import worded

RETRY_S = 15.0  # for each command: enough for an election


class NotFoundError(ClusterError):
    """A name matches no follower, owner or group, or it matches several."""


class Owner(msgspec.Struct, gc=False):
    """An owner as OWNER LIST returns it. An owner without a name has its id as `name`."""

    id: str
    name: str = ""
    email: str = ""
    account: str = ""
    account_changed_at: int | None = None
    holder: str = ""
    street: str = ""
    building: str = ""
    postcode: str = ""
    town: str = ""
    country: str = ""
    edits: tuple[Edit, ...] = ()
    erased: bool = False

    def __post_init__(self) -> None:
        self.name = self.name or self.id


class Follower(msgspec.Struct, gc=False):
    """A follower as FLEET LIST returns it. A follower without a name has its id as `name`."""

    id: str
    name: str = ""
    group: str = ""
    owner: str = ""  # the owner's id
    weight: int = 1
    state: str = "active"
    retired: bool = False
    removed: bool = False  # by an admin's LEAVE
    health: str = "unknown"
    health_since: int | None = None
    why: str | None = None
    uptime_percent: float | None = None
    check: dict[str, Any] | None = None  # Check.shown
    secrets: str | None = None  # Check.secrets_digest
    check_secrets: tuple[str | None, ...] = ()  # the same for each check, if there are several
    edits: tuple[Edit, ...] = ()
    from_0_9: bool = False  # it was enrolled under 0.9.0, and the cluster has never run 0.10.0

    def __post_init__(self) -> None:
        self.name = self.name or self.id

    @property
    def url(self) -> str:
        """The check's URL without credentials, or "" if the follower sends its own reports."""
        return str(self.check["url"]) if self.check else ""

    @property
    def checks(self) -> list[dict[str, Any]]:
        """Endpoint.shown of each check."""
        return [self.check, *self.check.get("also", ())] if self.check else []

    @property
    def urls(self) -> list[str]:
        """The URL of each check."""
        return [each["url"] for each in self.checks]


class Roster(msgspec.Struct):
    """The followers, in join order and without the cluster's members, and the owners. Both are by id."""

    followers: dict[str, Follower] = {}
    owners: dict[str, Owner] = {}
    max_weight: int | None = None  # None before Rules.LARGE_WEIGHTS

    @property
    def is_upgraded(self) -> bool:
        """Whether Rules.CHECK_TYPES is in force, which is the same version as Rules.LARGE_WEIGHTS."""
        return self.max_weight is not None

    def follower(self, name: str) -> Follower:
        """Return the follower with this id or name; an enrolled one comes first. Raises NotFoundError."""
        return _find(
            worded("follower", page="service"), name, self.followers, prefer=lambda each: not each.retired
        )

    def owner(self, name: str) -> Owner:
        """Return the owner with this id or name. Raises NotFoundError."""
        return _find("owner", name, self.owners, prefer=lambda _each: True)

    def groups(self) -> list[str]:
        """Return the groups of the enrolled followers, sorted."""
        return sorted({each.group for each in self.followers.values() if each.group and not each.retired})

    def group(self, name: str) -> str:
        """Return a group's name as the cluster spells it. Raises NotFoundError."""
        groups = dict.fromkeys(each.group for each in self.followers.values() if each.group)
        found = [name] if name in groups else [each for each in groups if folded(each) == folded(name)]
        if len(found) != 1:
            raise NotFoundError(f"there is no group {name!r}{did_you_mean(name, found or groups)}")
        return found[0]

    def spelled(self, group: str) -> str:
        """Return a group's name as the cluster spells it, or as it is given if no follower has it."""
        with suppress(NotFoundError):
            return self.group(group)
        return group

    def label(self, its_id: str) -> str:
        """Return a follower's name if `follower` finds it by that, and otherwise its id."""
        with suppress(KeyError, NotFoundError):
            if self.follower(self.followers[its_id].name).id == its_id:
                return self.followers[its_id].name
        return its_id

    def select(
        self, *, owner: str | None = None, group: str | None = None, down: bool = False, retired: bool = False
    ) -> list[Follower]:
        """Return the followers of an owner (name or id) and a group. Raises NotFoundError.

        down: only those that are down. retired: include retired followers."""
        owner_id = None if owner is None else self.owner(owner).id
        group = None if group is None else self.group(group)
        return [
            each
            for each in self.followers.values()
            if (retired or not each.retired)
            and (not down or each.health == "down")
            and owner_id in (None, each.owner)
            and group in (None, each.group)
        ]

    def owner_of(self, follower: Follower) -> Owner | None:
        """Return the follower's owner, if it has one."""
        return self.owners.get(follower.owner) or (Owner(follower.owner) if follower.owner else None)


class RosterPage(Paged):
    """A page of FLEET LIST or OWNER LIST."""

    followers: tuple[Follower, ...] = ()
    owners: tuple[Owner, ...] = ()
    max_weight: int | None = None


def read_roster(cluster: Asker, advance: Callable[[int], None] = lambda _count: None) -> Roster:
    """Read all that the login may see. `advance` gets the size of each page. Raises ClusterError."""
    roster = Roster()
    for command in ("FLEET", "OWNER"):  # in this order, so that every follower's owner is included
        for page in ask_pages(cluster, RosterPage, command, "LIST"):
            roster.followers.update((each.id, each) for each in page.followers)
            roster.owners.update((each.id, each) for each in page.owners)
            roster.max_weight = page.max_weight or roster.max_weight
            advance(len(page.followers) + len(page.owners))
    if not roster.is_upgraded:
        for follower in roster.followers.values():
            follower.from_0_9 = True
    return roster


def folded(name: str) -> str:
    """Return a key that is equal for names that differ only in case, spacing or Unicode normalization."""
    if not name.isascii():  # a compatibility caseless match: Unicode 3.13, D146
        name = unicodedata.normalize("NFKD", unicodedata.normalize("NFD", name).casefold())
        name = unicodedata.normalize("NFKD", name.casefold()).replace("\u200b", "").replace("\ufeff", "")
    return "".join(name.lower().split())


def did_you_mean(typed: str, known: Iterable[str]) -> str:
    """Return "; did you mean 'x'?" with the closest of the known names, or "" if none is close."""
    by_key = {folded(each): each for each in known}
    close = difflib.get_close_matches(folded(typed), by_key, n=1, cutoff=0.7)
    return f"; did you mean {by_key[close[0]]!r}?" if close else ""


_Named = TypeVar("_Named", Follower, Owner)


def _find(kind: str, name: str, by_id: dict[str, _Named], prefer: Callable[[_Named], bool]) -> _Named:
    if name in by_id and (prefer(by_id[name]) or all(each.name != name for each in by_id.values())):
        return by_id[name]
    key = folded(name)
    found = [each for each in by_id.values() if folded(each.name) == key]
    found = [each for each in found if prefer(each)] or found
    found = [each for each in found if each.name == name] or found
    if not found:
        names = (each.name for each in by_id.values())
        raise NotFoundError(f"there is no {kind} {name!r}{did_you_mean(name, names)}")
    if len(found) > 1:
        ids = ", ".join(each.id for each in found[:10])
        raise NotFoundError(f"{len(found)} {kind}s are named {name!r}: use one of the ids {ids}")
    return found[0]
