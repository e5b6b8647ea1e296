"""Tests web.url from the leader. A failure is a problem, and is put into the log while any service pushes.

Silence alone cannot distinguish a stopped proxy from stopped jobs. ledger/measurement/pushes.py decides what
a result means.
"""

from __future__ import annotations

import logging
import ssl
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from functools import cached_property
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from urllib.parse import urlsplit

from super_node.commands import RefusedError
from super_node.ledger.measurement.pushes import Pushes
from super_node.operations.people import site_needs_ca
from super_node.runtime.formatting import utc_minute
from super_node.runtime.rules import Rules
from super_node.security.pem import for_openssl
from super_node.settings import Settings
from super_node.status import ENDS_SOON_DAYS, NodeStatus
from super_node.status.problems import Code, Problem
from super_node.web.site import Site

log = logging.getLogger(__name__)

TEST_PATH = "/push/-/test"
PAUSE_S = 10  # between two tests, unless an interval is shorter
IDLE_PAUSES = 6  # between two tests while they pass and no service pushes
TIMEOUT_S = 10  # as in the printed cron line
# Automatic renewal begins when about a third of a certificate's lifetime is left.
RENEWAL_OVERDUE = 1 / 6


class IngressWatch:
    """The body of the ingress thread. pushes(): the ledger's, of which this thread reads single values."""

    def __init__(self, site: Site, pushes: Callable[[], Pushes]) -> None:
        self._site = site
        self._pushes = pushes
        self._url = ""  # that this node has last tested
        self._last_fault: str | None = None
        self._validity: tuple[int, int] | None = None  # of the site's certificate, in epoch seconds
        self._good_s = time.monotonic()  # when a test last passed, or no push depended on this node's test
        self._pauses_left = 0
        self.is_answered_by_another = False  # TEMP

    def run(self, stopping: threading.Event) -> None:
        """Test web.url while this node leads, until the node stops."""
        while not stopping.wait(min(PAUSE_S, self._site.settings.rewards.interval_ms / 1000)):
            began_s = time.monotonic()
            with suppress(RefusedError):  # the next test repeats the result
                self.step(stopping)
            if self._last_fault is None or not self._has_pushes():
                self._good_s = began_s

    def step(self, stopping: threading.Event) -> None:
        """Run a test if one is due. Raises RefusedError if its result cannot be logged."""
        url = self._url_to_test()
        if url != self._url:
            self._last_fault = self._validity = None
            self._pauses_left = 0
            self._url = url
        if not url and self._site.status().role == "leader" and self._pushes().ingress.is_failing:
            self._report(None)  # web.url has been removed, which ends its outage
        self._pauses_left -= 1
        if not url or (self._pauses_left > 0 and not self._has_pushes()):
            return
        fault = self._fault() and self._fault()  # the cron line retries too
        if url != self._url_to_test() or stopping.is_set():
            return
        if fault and fault != self._last_fault:
            log.warning("the test of web.url fails: %s%s: %s", url, TEST_PATH, fault)
        elif self._last_fault and not fault:
            log.info("the test of web.url passes again")
        self._last_fault = fault
        self.is_answered_by_another = bool(fault)  # TEMP
        self._pauses_left = 0 if fault and self._must_pass() else IDLE_PAUSES
        if fault and not self._must_pass():
            return
        if self._has_pushes() or self._pushes().ingress.may_be_unreachable:
            self._report(fault)

    def problems(self) -> list[Problem]:
        """Return the problems that the last test has found. Any thread."""
        url, fault, validity = self._url, self._last_fault, self._validity
        if url != self._url_to_test():
            return []
        found = [] if validity is None else certificate_problems(url, *validity, time.time())
        if fault and self._must_pass():
            fix = _fix(self._site.settings, self._site.status())
            detail = f"{url}{TEST_PATH}: {fault}"
            found.append(Problem(code=Code.SITE_DOWN, text="web.url does not answer", detail=detail, fix=fix))
        return found

    def _url_to_test(self) -> str:
        return (self._site.settings.web.url or "") if self._site.status().role == "leader" else ""

    def _must_pass(self) -> bool:
        """Whether a failure counts. In an upgraded cluster, the site may work for everyone but the nodes."""
        if self._site.settings.cluster.managed:
            return True
        is_upgraded = self._site.status().rules >= Rules.PUSH_OUTAGES
        return is_upgraded and not self._pushes().ingress.may_be_unreachable

    def _has_pushes(self) -> bool:
        return self._site.status().rules >= Rules.PUSH_OUTAGES and bool(self._pushes().jobs)

    def _report(self, fault: str | None) -> None:
        known = self._pushes().ingress
        if fault and (known.url != self._url or not known.is_failing):
            ago_ms = round(1000 * (time.monotonic() - self._good_s))
            self._site.reader.ask("~INGRESS", self._url, str(ago_ms))
        elif not fault and (known.url != self._url or known.failed_at):
            self._site.reader.ask("~INGRESS", self._url)

    @cached_property
    def _public_tls(self) -> ssl.SSLContext:
        return ssl.create_default_context()

    def _tls(self) -> ssl.SSLContext:
        settings = self._site.settings
        if not site_needs_ca(settings):
            return self._public_tls
        return ssl.create_default_context(
            cafile=for_openssl(Path(settings.security.tls.ca or ""), "certificate")
        )

    def _fault(self) -> str | None:
        """Return why a push would fail. Like the cron line, verify the certificate and follow no redirect."""
        url = urlsplit(self._url)
        expected = self._site.status().cluster_id.encode()
        try:
            with closing(
                HTTPSConnection(url.netloc, timeout=TIMEOUT_S, context=self._tls())
                if url.scheme == "https"
                else HTTPConnection(url.netloc, timeout=TIMEOUT_S)
            ) as connection:
                connection.request("GET", url.path + TEST_PATH, headers={"User-Agent": "super-node"})
                if isinstance(connection.sock, ssl.SSLSocket):
                    self._validity = _validity_of(connection.sock)
                with connection.getresponse() as response:
                    if response.status != 200:
                        return f"HTTP status {response.status}"
                    is_ours = response.read(len(expected) + 1) == expected
        except ssl.SSLCertVerificationError as error:
            return f"its certificate is not accepted: {error.verify_message}"
        except OSError as error:
            return error.strerror or str(error) or type(error).__name__
        except (HTTPException, ValueError) as error:
            return f"{error!r:.200}"
        return None if is_ours else "the response is not from this cluster"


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


def _validity_of(connection: ssl.SSLSocket) -> tuple[int, int]:
    certificate = connection.getpeercert() or {}
    begins, ends = str(certificate.get("notBefore")), str(certificate.get("notAfter"))
    return ssl.cert_time_to_seconds(begins), ssl.cert_time_to_seconds(ends)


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
