"""Reads the cluster's followers and owners (FLEET LIST, OWNER LIST), and finds them by name or id."""

from __future__ import annotations

import difflib
import unicodedata
from collections.abc import Callable, Iterable
from contextlib import suppress

import msgspec

from super_node.ledger.enrollment.fleet_replies import ListedFollower
from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.measurement.uptime_replies import ServiceHealth
from super_node.ledger_client import LedgerClient
from super_node.runtime.asking import Asker, ClusterError
from super_node.runtime.rules import NEWEST
from super_node.runtime.wording import worded

RETRY_S = 15.0  # for each command: enough for an election


class NotFoundError(ClusterError):
    """A name matches no follower, owner or group, or it matches several."""


class Roster(msgspec.Struct):
    """The followers, in join order and without the cluster's members, and the owners. Both are by id."""

    followers: dict[str, ListedFollower] = {}
    owners: dict[str, ListedOwner] = {}
    rules: int = NEWEST  # see FleetListPage

    def follower(self, name: str) -> ListedFollower:
        """Return the follower with this id or name; an enrolled one comes first. Raises NotFoundError."""
        noun = worded("follower", page="service")
        return _find(noun, name, self.followers, prefer=lambda follower: not follower.retired)

    def owner(self, name: str) -> ListedOwner:
        """Return the owner with this id or name. Raises NotFoundError."""
        return _find("owner", name, self.owners, prefer=lambda owner: not owner.removed)

    def current_owners(self) -> list[ListedOwner]:
        """Return the owners without those whom an undo has removed."""
        return [owner for owner in self.owners.values() if not owner.removed]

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

    def label(self, follower_id: str) -> str:
        """Return a follower's name if `follower` finds it by that, and otherwise its id."""
        with suppress(KeyError, NotFoundError):
            if self.follower(self.followers[follower_id].name).id == follower_id:
                return self.followers[follower_id].name
        return follower_id

    def select(
        self, *, owner: str | None = None, group: str | None = None, down: bool = False, retired: bool = False
    ) -> list[ListedFollower]:
        """Return the followers of an owner (name or id) and a group. Raises NotFoundError.

        down: only those that are down. retired: include retired followers."""
        owner_id = None if owner is None else self.owner(owner).id
        group = None if group is None else self.group(group)

        selected = []
        for follower in self.followers.values():
            if follower.retired and not retired:
                continue
            if down and follower.health != ServiceHealth.DOWN:
                continue
            if owner_id in (None, follower.owner) and group in (None, follower.group):
                selected.append(follower)
        return selected

    def owner_names(self) -> dict[str, str]:
        """Return the owners' names by id."""
        return {owner.id: owner.name for owner in self.owners.values()}

    def owner_of(self, follower: ListedFollower) -> ListedOwner | None:
        """Return the follower's owner, if it has one."""
        return self.owners.get(follower.owner) or (ListedOwner(follower.owner) if follower.owner else None)


def read_roster(cluster: Asker, advance: Callable[[int], None] = lambda _count: None) -> Roster:
    """Read all that the login may see. `advance` gets the size of each page. Raises ClusterError."""
    client = LedgerClient(cluster)
    roster = Roster()
    for fleet_page in client.fleet.list_pages():
        roster.followers.update((follower.id, follower) for follower in fleet_page.followers)
        roster.rules = fleet_page.rules
        advance(len(fleet_page.followers))

    # The owners are read second, so that every follower's owner is included.
    for owner_page in client.owner.list_pages():
        roster.owners.update((owner.id, owner) for owner in owner_page.owners)
        advance(len(owner_page.owners))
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


def _find[Named: (ListedFollower, ListedOwner)](
    kind: str, name: str, by_id: dict[str, Named], prefer: Callable[[Named], bool]
) -> Named:
    """Return the follower or owner with this id or name. prefer: decides between equal names."""
    if name in by_id and (prefer(by_id[name]) or all(other.name != name for other in by_id.values())):
        return by_id[name]

    key = folded(name)
    matches = [candidate for candidate in by_id.values() if folded(candidate.name) == key]
    matches = [candidate for candidate in matches if prefer(candidate)] or matches
    matches = [candidate for candidate in matches if candidate.name == name] or matches

    if not matches:
        names = (candidate.name for candidate in by_id.values())
        raise NotFoundError(f"there is no {kind} {name!r}{did_you_mean(name, names)}")
    if len(matches) > 1:
        ids = ", ".join(candidate.id for candidate in matches[:10])
        raise NotFoundError(f"{len(matches)} {kind}s are named {name!r}: use one of the ids {ids}")
    return matches[0]
