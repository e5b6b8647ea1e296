"""Requests that take too long for a browser to wait. It gets a progress page, and the result later."""

from __future__ import annotations

import secrets
import threading
import time
from concurrent.futures import Future
from dataclasses import dataclass, field

from super_node.web.pages import Page

DETACH_S = 3.0
KEPT_S, MOST_KEPT = 300.0, 4  # for a result that is ready; of each user


@dataclass(eq=False)
class PageJob:
    """One request. user: who may watch it; empty if it must be answered directly. again: where to send the
    browser once the result is gone."""

    result: Future[Page] = field(default_factory=Future)
    user: str = ""
    again: str = ""
    progress: tuple[str, int, int] = ("", 0, 0)
    expires_s: float = float("inf")


class Jobs:
    """The jobs that browsers are watching on this node. Any thread may use it."""

    def __init__(self) -> None:
        self._jobs: dict[str, PageJob] = {}
        self._lock = threading.Lock()

    def keep(self, job: PageJob) -> str:
        """Return the key under which the job can be found."""
        key = secrets.token_hex(8)
        job.result.add_done_callback(lambda _: setattr(job, "expires_s", time.monotonic() + KEPT_S))
        with self._lock:
            ready = [each for each in self._jobs.values() if each.user == job.user and each.result.done()]
            for each in ready[:-MOST_KEPT]:
                each.expires_s = 0
            self._jobs = {name: it for name, it in self._jobs.items() if time.monotonic() < it.expires_s}
            self._jobs[key] = job
        return key

    def find(self, key: str, user: str) -> PageJob | None:
        """Return a job of this user."""
        job = self._jobs.get(key)
        return job if job and job.user == user and time.monotonic() < job.expires_s else None
