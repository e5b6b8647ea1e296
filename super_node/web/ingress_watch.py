"""Tests web.url from the leader. A failure is a problem, and is put into the log while any service pushes.

Silence alone cannot distinguish a stopped proxy from stopped jobs. ledger/measurement/pushes.py decides what
a result means.
"""

from __future__ import annotations

import logging
import math
import ssl
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from urllib.parse import urlsplit

from super_node.commands import RefusedError
from super_node.ledger.measurement.pushes import Pushes
from super_node.ledger_client import LedgerClient
from super_node.operations.people import site_needs_ca
from super_node.raft.security.pem import for_openssl
from super_node.raft.text.formatting import short_duration
from super_node.runtime.formatting import utc_minute
from super_node.settings import Settings
from super_node.status import ENDS_SOON_DAYS, NodeStatus, why_not_ready
from super_node.status.problems import Code, Problem
from super_node.web.site import Site
from super_node.web.url_probe import UrlFault, UrlProbe

log = logging.getLogger(__name__)

TEST_PATH = "/push/-/test"
PAUSE_S = 10  # between two tests, unless an interval is shorter
IDLE_PAUSES = 6  # between two tests while they pass and no service pushes
LOOK_S = 0.5  # how often the thread checks whether this node has become the leader
# Automatic renewal begins when about a third of a certificate's lifetime is left.
RENEWAL_OVERDUE = 1 / 6
# A successor from a backup of 0.11.0 cannot prove what it is, and a predecessor is not superseded while it
# has the domain.
_IF_REPLACED = (
    "Another server answers there. If this cluster has been restored elsewhere, stop its nodes, and leave "
    "the DNS record alone. If this is the restored cluster, stop the old machines. If this is a drill, "
    "ignore this problem"
)


def pause_s(site: Site) -> float:
    """Return the time between two tests."""
    return min(PAUSE_S, site.settings.rewards.interval_ms / 1000)


class SiteTest:
    """Tests whether a push to one URL would reach this cluster."""

    def __init__(self, site: Site, url: str, clock: Callable[[], float]) -> None:
        self._site = site
        self.probe = UrlProbe(url, clock)

    def run(self) -> UrlFault | None:
        """Return why a push would fail. Like the cron line, it tries again after a failure."""
        expected = self._site.status().cluster_id.encode()
        if self.probe.fault(TEST_PATH, expected, self._tls) is None:
            return None
        return self.probe.fault(TEST_PATH, expected, self._tls)

    @cached_property
    def _public_tls(self) -> ssl.SSLContext:
        return ssl.create_default_context()

    def _tls(self) -> ssl.SSLContext:
        settings = self._site.settings
        if not site_needs_ca(settings, self.probe.url):
            return self._public_tls
        return ssl.create_default_context(
            cafile=for_openssl(Path(settings.security.tls.ca or ""), "certificate")
        )


class IngressWatch:
    """The body of the ingress thread. pushes(): the ledger's, of which this thread reads single values."""

    def __init__(
        self, site: Site, pushes: Callable[[], Pushes], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._site = site
        self._pushes = pushes
        self._clock = clock
        self._url = ""  # that this node has last tested
        self._test = SiteTest(site, "", clock)
        self._last_fault: UrlFault | None = None
        self._good_s = clock()  # when a test last passed, or no push depended on this node's test
        self._pauses_left = 0

    @property
    def is_answered_by_another(self) -> bool:
        """Whether the latest test of web.url has reached a server that is not this cluster. Any thread."""
        url, fault = self._url, self._last_fault
        return fault is not None and fault.is_stranger and url == self._url_to_test()

    def run(self, stopping: threading.Event) -> None:
        """Test web.url while this node leads, until the node stops. A new leader tests it at once."""
        was_leading = False
        stepped_s = self._clock()
        while not stopping.wait(min(LOOK_S, pause_s(self._site))):
            status = self._site.status()
            is_leading = status.role == "leader" and why_not_ready(status) is None
            began_s = self._clock()
            if is_leading and not was_leading:
                self._pauses_left = 0
            elif began_s < stepped_s + pause_s(self._site):
                was_leading = is_leading
                continue

            was_leading = is_leading
            with suppress(RefusedError):  # the next test repeats the result
                self.step(stopping)
            stepped_s = self._clock()
            if self._last_fault is None or not self._has_pushes():
                self._good_s = began_s

    def step(self, stopping: threading.Event) -> None:
        """Run a test if one is due. Raises RefusedError if its result cannot be logged."""
        url = self._url_to_test()
        if url != self._url:
            self._last_fault = None
            self._test = SiteTest(self._site, url, self._clock)
            self._pauses_left = 0
            self._url = url
        if not url and self._site.status().role == "leader" and self._pushes().ingress.is_failing:
            self._report(None)  # web.url has been removed, which ends its outage
        self._pauses_left -= 1
        if not url or (self._pauses_left > 0 and not self._has_pushes()):
            return
        fault = self._test.run()
        if url != self._url_to_test() or stopping.is_set():
            return
        if fault and fault != self._last_fault:
            log.warning("the test of web.url fails: %s%s: %s", url, TEST_PATH, fault.text)
        elif self._last_fault and not fault:
            log.info("the test of web.url passes again")
        self._last_fault = fault
        self._pauses_left = 0 if fault and self._must_pass() else IDLE_PAUSES
        if fault and not self._must_pass():
            return
        if self._has_pushes() or self._pushes().ingress.may_be_unreachable:
            self._report(fault)

    def problems(self) -> list[Problem]:
        """Return the problems that the last test has found. Any thread."""
        url, fault, probe = self._url, self._last_fault, self._test.probe
        if url != self._url_to_test():
            return []
        validity = probe.validity
        found = [] if validity is None else certificate_problems(url, *validity, time.time())
        if fault and self._must_pass():
            fix = _fix(self._site.settings, self._site.status())
            if fault.is_handshake:
                fix = _handshake_fix(probe.backoff.wait_s, fix)
            if fault.is_stranger:
                fix = f"{_IF_REPLACED}. Only if none of that applies: {fix}"
            detail = f"{url}{TEST_PATH}: {fault.text}"
            found.append(Problem(code=Code.SITE_DOWN, text="web.url does not answer", detail=detail, fix=fix))
        return found

    def _url_to_test(self) -> str:
        return (self._site.settings.web.url or "") if self._site.status().role == "leader" else ""

    def _must_pass(self) -> bool:
        """Whether a failure counts. In an upgraded cluster, the site may work for everyone but the nodes."""
        return self._site.settings.cluster.managed or not self._pushes().ingress.may_be_unreachable

    def _has_pushes(self) -> bool:
        return bool(self._pushes().jobs)

    def _report(self, fault: UrlFault | None) -> None:
        known = self._pushes().ingress
        if fault and (known.url != self._url or not known.is_failing):
            ago_ms = round(1000 * (self._clock() - self._good_s))
            LedgerClient(self._site.reader).pages.ingress(self._url, ago_ms)
        elif not fault and (known.url != self._url or known.failed_at):
            LedgerClient(self._site.reader).pages.ingress(self._url)


def _fix(settings: Settings, status: NodeStatus) -> str:
    fix = (
        "Check the reverse proxy, its certificate, DNS and the firewall. If browsers reach the site, "
        "let the nodes reach it too: see docs/operating/tls.md"
    )
    if not settings.cluster.managed:
        return fix
    domain = urlsplit(settings.web.url or "").hostname
    reachable = [f"{status.label(it.id)} at {it.host}" for it in status.members if it.id not in status.silent]
    return (
        f"If the machine behind {domain} is down, you only need to point that DNS record to the public "
        f"address of a running machine: {' or '.join(reachable)}. If the record is right: {fix}"
    )


def _handshake_fix(wait_s: float, general_fix: str) -> str:
    sentences = [
        "The proxy may have no certificate. Read Caddy's log on the machine behind that name with "
        "`sudo journalctl -u caddy`, and check that everybody can reach its ports 80 and 443"
    ]
    if wait_s:
        wait = short_duration(60 * math.ceil(wait_s / 60))
        sentences.append(f"To stay within the certificate authority's limit, the next test is in {wait}")
    return ". ".join([*sentences, general_fix])


def certificate_problems(url: str, begins_s: int, ends_s: int, now_s: float) -> list[Problem]:
    """Return a problem if the site's certificate should have been renewed by now."""
    overdue_s = ends_s - min(ENDS_SOON_DAYS * 86400, (ends_s - begins_s) * RENEWAL_OVERDUE)
    if now_s < overdue_s:
        return []
    problem = Problem(
        code=Code.SITE_CERTIFICATE,
        since=int(overdue_s * 1000),
        text="The certificate of web.url expires soon",
        detail=f"{url} serves a certificate that is valid until {utc_minute(ends_s * 1000)}",
        fix="Renew the certificate, and reload the reverse proxy",
    )
    return [problem]
