"""The OWNER commands."""

from __future__ import annotations

import builtins
from collections.abc import Iterator, Mapping

from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.owner_replies import ListedOwner, OwnerListPage, Unsettled
from super_node.ledger_client.section import ClientSection, CommandWords, all_pages


def set_command(owner: str, details: Mapping[OwnerField, str]) -> CommandWords:
    """Return OWNER SET. An empty value clears a detail."""
    command = ["OWNER", "SET", owner]
    for field, value in details.items():
        command += [field.name, value]
    return tuple(command)


def remove_command(owner: str) -> CommandWords:
    """Return OWNER REMOVE."""
    return ("OWNER", "REMOVE", owner)


class OwnerCommands(ClientSection):
    """The commands about owners."""

    def set(self, owner: str, details: Mapping[OwnerField, str], *, is_shared: bool = False) -> None:
        """Create an owner, or change some details. An empty value clears a detail.

        is_shared: another owner may have the account."""
        command = set_command(owner, details)
        if is_shared:
            command += ("SHARED",)
        self._send(*command)

    def list(self, cursor: int = 0) -> OwnerListPage:
        """Return a page of the owners that the login may see."""
        return self._json(OwnerListPage, "OWNER", "LIST", cursor)

    def list_pages(self) -> Iterator[OwnerListPage]:
        """Yield all pages of OWNER LIST."""
        return all_pages("OWNER LIST", self.list)

    def list_all(self) -> builtins.list[ListedOwner]:
        """Return all owners that the login may see."""
        owners = []
        for page in self.list_pages():
            owners += page.owners
        return owners

    def unsettled(self, owner: str) -> Unsettled:
        """Return what must be settled before an owner's erasure."""
        return self._json(Unsettled, "OWNER", "UNSETTLED", owner)

    def erase(self, owner: str) -> builtins.list[str]:
        """Erase an owner's personal data, and return descriptions of the data that is retained."""
        return self._ask(list[str], "OWNER", "ERASE", owner)

    def remove(self, owner: str) -> None:
        """Mark an owner as added by mistake."""
        self._send(*remove_command(owner))
