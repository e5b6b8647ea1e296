"""Tests whether pushes can reach the cluster through web.url, and puts each change into the log.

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
from urllib.parse import urlsplit

from super_node.commands import RefusedError
from super_node.ledger.measurement.pushes import Pushes
from super_node.runtime.rules import Rules
from super_node.web.site import Site

log = logging.getLogger(__name__)

TEST_PATH = "/push/-/test"
PAUSE_S = 10  # between two tests, unless an interval is shorter
TIMEOUT_S = 10  # as in the printed cron line


class IngressWatch:
    """The body of the ingress thread. pushes(): the ledger's, of which this thread reads single values."""

    def __init__(self, site: Site, pushes: Callable[[], Pushes]) -> None:
        self._site = site
        self._pushes = pushes
        self._url = site.settings.web.url or ""
        self._last_fault: str | None = None
        self._good_s = time.monotonic()  # when a test last passed, or was not this node's task

    def run(self, stopping: threading.Event) -> None:
        """Test web.url while this node leads and any service pushes, until the node stops."""
        while not stopping.wait(min(PAUSE_S, self._site.settings.rewards.interval_ms / 1000)):
            began_s = time.monotonic()
            fault = None
            if self._is_due():
                fault = self._fault() and self._fault()  # the cron line retries too
                if self._is_due() and not stopping.is_set():
                    with suppress(RefusedError):  # the next test repeats the result
                        self._report(fault)
            if fault is None:
                self._good_s = began_s

    def _is_due(self) -> bool:
        status = self._site.status()
        return status.role == "leader" and status.rules >= Rules.PUSH_OUTAGES and bool(self._pushes().jobs)

    def _report(self, fault: str | None) -> None:
        known = self._pushes().ingress
        if fault and (fault != self._last_fault or not known.is_failing):
            log.warning("the test of web.url for pushes fails: %s%s: %s", self._url, TEST_PATH, fault)
        self._last_fault = fault
        if fault and (known.url != self._url or not known.is_failing):
            ago_ms = round(1000 * (time.monotonic() - self._good_s))
            self._site.reader.ask("~INGRESS", self._url, str(ago_ms))
        elif not fault and (known.url != self._url or known.failed_at):
            log.info("the test of web.url for pushes passes")
            self._site.reader.ask("~INGRESS", self._url)

    @cached_property
    def _tls(self) -> ssl.SSLContext:
        return ssl.create_default_context()

    def _fault(self) -> str | None:
        """Return why a push would fail. Like the cron line, verify the certificate and follow no redirect."""
        url = urlsplit(self._url)
        expected = self._site.status().cluster_id.encode()
        try:
            with closing(
                HTTPSConnection(url.netloc, timeout=TIMEOUT_S, context=self._tls)
                if url.scheme == "https"
                else HTTPConnection(url.netloc, timeout=TIMEOUT_S)
            ) as connection:
                connection.request("GET", url.path + TEST_PATH, headers={"User-Agent": "super-node"})
                with connection.getresponse() as response:
                    if response.status != 200:
                        return f"HTTP status {response.status}"
                    is_ours = response.read(len(expected) + 1) == expected
        except (OSError, HTTPException, ValueError) as error:
            return repr(error)
        return None if is_ours else "the response is not from this cluster"
