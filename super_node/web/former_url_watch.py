"""Tests the former values of web.url at which jobs still push, and puts the results into the log.

It has a thread of its own, so that a former name that hangs does not delay the test of web.url.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable
from contextlib import suppress

from super_node.commands import RefusedError
from super_node.ledger.measurement.pushes import Pushes
from super_node.ledger_client import LedgerClient
from super_node.web.ingress_watch import SiteTest, pause_s
from super_node.web.site import Site

log = logging.getLogger(__name__)


class FormerUrlWatch:
    """The body of the former-urls thread. pushes(): the ledger's, which this thread only reads."""

    def __init__(
        self, site: Site, pushes: Callable[[], Pushes], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._site = site
        self._pushes = pushes
        self._clock = clock
        self._tests: dict[str, SiteTest] = {}
        self._good_s: dict[str, float] = {}  # when the test of each URL last passed, or was not needed
        self._stepped_s = clock()

    def run(self, stopping: threading.Event) -> None:
        """Test the former URLs while this node leads, until the node stops."""
        while not stopping.wait(pause_s(self._site)):
            with suppress(RefusedError):  # the next test repeats the result
                self.step(stopping)

    def step(self, stopping: threading.Event) -> None:
        """Test each former URL that is in use. Raises RefusedError if a result cannot be logged."""
        urls = sorted(self._pushes().jobs_by_former_url()) if self._is_leader() else []
        self._tests = {url: self._tests.get(url) or SiteTest(self._site, url, self._clock) for url in urls}
        self._good_s = {url: self._good_s.get(url, self._stepped_s) for url in urls}
        self._stepped_s = self._clock()

        for url, test in self._tests.items():
            began_s = self._clock()
            fault = test.run()
            former = self._pushes().former_urls.get(url)
            if former is None or stopping.is_set() or not self._is_leader():
                continue
            if fault is None:
                self._good_s[url] = began_s
                if former.is_failing or not former.has_passed:
                    LedgerClient(self._site.reader).pages.former_url(url)
            elif not former.is_failing:
                log.warning("jobs push to %s, a former web.url, but its test fails: %s", url, fault.text)
                ago_ms = round(1000 * (self._clock() - self._good_s[url]))
                LedgerClient(self._site.reader).pages.former_url(url, ago_ms)

    def _is_leader(self) -> bool:
        return self._site.status().role == "leader"
