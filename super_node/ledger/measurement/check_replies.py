"""A health check as replies, the audit trail and MongoDB have it: without its secrets."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec import UNSET, UnsetType


class JsonCondition(msgspec.Struct, frozen=True, gc=False):
    """One use of the option JSON."""

    path: str
    op: str
    value: str


class FreshCondition(msgspec.Struct, frozen=True, gc=False):
    """The option FRESH."""

    path: str
    lag: int


class AgeCondition(msgspec.Struct, frozen=True, gc=False):
    """The option AGE."""

    path: str
    seconds: int


class EndpointReply(msgspec.Struct, gc=False, kw_only=True):
    """One URL with its options. Endpoint in check_types.py describes the fields."""

    url: str
    status: int | None = None
    text: str | None = None
    within_ms: int | None = None
    certificate_days: int | None = None

    # Present since Rules.CHECK_OPTIONS.
    method: str | UnsetType | None = UNSET
    body: str | UnsetType | None = UNSET
    headers: list[str] | UnsetType = UNSET  # only their names
    credentials: int | UnsetType = UNSET  # 1 if there are any
    json: JsonCondition | UnsetType | None = UNSET
    fresh: FreshCondition | UnsetType | None = UNSET
    redirects: int | UnsetType = UNSET
    send: str | UnsetType | None = UNSET

    # Present only if they are set.
    statuses: str | UnsetType = UNSET
    more_text: list[str] | UnsetType = UNSET
    more_json: list[JsonCondition] | UnsetType = UNSET
    more_send: list[str] | UnsetType = UNSET
    connect: str | UnsetType = UNSET
    pin: str | UnsetType = UNSET
    insecure: int | UnsetType = UNSET
    age: AgeCondition | UnsetType = UNSET
    peers: str | UnsetType = UNSET
    secret_url: int | UnsetType = UNSET  # 1 if `url` has __secret__ in place of a secret part

    def as_dict(self) -> dict[str, Any]:
        """Return the fields that are present, for code that handles all options alike."""
        fields: dict[str, Any] = msgspec.to_builtins(self)
        return fields


class CheckReply(EndpointReply, kw_only=True):
    """A service's first endpoint, with the further endpoints in `also`."""

    secrets_lost: int | UnsetType = UNSET
    also: list[EndpointReply] | UnsetType = UNSET

    @property
    def endpoints(self) -> list[EndpointReply]:
        """All endpoints, beginning with this one."""
        return [self, *(self.also or ())]
