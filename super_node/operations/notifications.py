"""What a notifier needs to know of the settings, and the messages between a node and its embedded notifier.

The notifier sends one request at a time, as a line of JSON, and the node replies with a line.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import msgspec

from super_node.operations.people import site_url
from super_node.raft.settings import Member
from super_node.settings import NotifySettings, Settings
from super_node.status.problems import Problem

ALERT_AFTER_S = 60  # a problem must last so long before it is sent, and be gone so long before its end is


class NotifierSetup(msgspec.Struct, frozen=True):
    """site: the URL for links. operators: who receives alerts, apart from those in an address file."""

    notify: NotifySettings
    title: str
    contact: str
    web_url: str | None
    site: str
    operators: tuple[str, ...]

    @classmethod
    def of(cls, settings: Settings, node: Member, invited: Iterable[str] = ()) -> NotifierSetup:
        """node: the target of links without web.url. invited: the email addresses of the operators."""
        notify, web = settings.notify, settings.web
        operators = (*invited, *notify.alerts) if notify.embedded else notify.alerts
        title = web.title or settings.cluster.name
        return cls(notify, title, web.contact or "", web.url, site_url(settings, node), operators)


class Ask(msgspec.Struct, tag=True):
    """Runs a command. The reply is an Answer."""

    command: tuple[str, ...]


class LogLine(msgspec.Struct, tag="Log"):
    """Adds a line to the node's log. The reply is an empty Answer."""

    line: str


class Poll(msgspec.Struct, tag=True):
    """Requests a NodeView."""


class Answer(msgspec.Struct):
    """A command's reply, or else its error."""

    reply: Any = None
    error: str | None = None


class NodeView(msgspec.Struct):
    """What the node knows, with or without a quorum. is_needed: no other notifier is known to do the work."""

    setup: NotifierSetup
    problems: list[Problem]
    is_enabled: bool
    is_needed: bool
