"""The reply to SETTINGS SHOW and SETTINGS SECRETS."""

from __future__ import annotations

from typing import Annotated, Any

import msgspec

from super_node.runtime.rules import Rules


class SettingRow(msgspec.Struct, frozen=True):
    """A shared setting, and where its value came from."""

    key: str
    value: Any
    source: str
    user: str | None = None
    at: int | None = None


class DifferingFile(msgspec.Struct, frozen=True):
    """The keys for which a member's config.yaml does not have the agreed value."""

    member: str
    keys: list[str]


class FormerUrlUse(msgspec.Struct, frozen=True):
    """How many push jobs still use a former web.url."""

    url: str
    jobs: int


class SettingsReply(msgspec.Struct, frozen=True):
    """The settings that have been set. upgraded: the cluster began before 0.11.0.

    Only a command line of 0.13.0 reads `upgraded`. Without it, its PayPal files could change unnoticed."""

    settings: list[SettingRow] = []
    differing: list[DifferingFile] = []
    calendar_pending: bool = False
    upgraded: bool = False
    has_successor: bool | msgspec.UnsetType = msgspec.field(name="superseded", default=msgspec.UNSET)
    former_urls: Annotated[list[FormerUrlUse] | None, Rules.FORMER_DOMAINS] = None

    @property
    def superseded(self) -> bool:
        """Whether the cluster has been restored elsewhere: see lineage.py."""
        return self.has_successor is True
