"""The form that all messages share: a subject, a greeting, paragraphs, one link, and a signature."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from super_node.notify.delivery import Message
from super_node.notify.markup import as_text
from super_node.runtime.bidi import isolated


class PageLink(NamedTuple):
    """label: what the reader can do there. path: below web.url."""

    label: str
    path: str


START_PAGE = PageLink("See the details", "/")
CLUSTER_PAGE = PageLink("See the cluster", "/cluster")


class Letter(NamedTuple):
    """What a message says. Empty paragraphs are left out. reader: the name for the greeting, if known."""

    subject: str
    paragraphs: Sequence[str]
    link: PageLink | None = START_PAGE
    reader: str = ""
    alarming: bool = False

    def message(self, title: str, site: str, contact: str) -> Message:
        """Return the message. title: the network's. site: the URL of its pages, without a trailing slash."""
        greeting = f"Hello {as_text(self.reader)}," if self.reader else "Hello,"
        parts = [isolated(paragraph) for paragraph in (greeting, *self.paragraphs) if paragraph]
        if self.link and site:
            parts.append(f"{self.link.label}:\n{site}{self.link.path}")
        parts.append(isolated(f"{title}\nContact: {contact}" if contact else title))
        return Message(isolated(f"{title}: {self.subject}"), "\n\n".join(parts), self.alarming)


def paragraph(*sentences: str) -> str:
    """Join the sentences that are not empty."""
    return " ".join(filter(None, sentences))


def with_others(subject: str, others: int) -> str:
    """Return a subject with the number of further items in its message."""
    return f"{subject} (+{others:,} more)" if others else subject


def service_link(follower: str) -> PageLink:
    """Return the link to a service's page."""
    return PageLink("See the service", f"/f/{follower}")


def owner_link(owner: str) -> PageLink:
    """Return the link to an owner's page. Without the id, the start page leads there."""
    return PageLink("See your page", f"/o/{owner}" if owner else "/")
