"""What gevent and uWSGI change about a process' threads and forks."""

from __future__ import annotations

import os
import sys
import threading


def is_patched_by_gevent() -> bool:
    """Return whether gevent has replaced the threads, the sockets or the polling of this process."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and any(map(monkey.is_module_patched, ("threading", "socket", "select")))


def is_in_gevent_pool() -> bool:
    """Return whether a new thread would be a greenlet of a native thread other than the main one.

    Such a greenlet stands still as soon as that native thread returns to its pool."""
    monkey = sys.modules.get("gevent.monkey")
    is_patched = monkey is not None and monkey.is_module_patched("threading")
    return is_patched and threading.get_native_id() != os.getpid()


def sleep_in_child() -> None:
    """Block a thread forever that has survived a fork, as only gevent's threads do.

    It cannot return instead, because `threading` has forgotten it, and would print a KeyError at its end."""
    threading.Event().wait()


def is_uwsgi_parent() -> bool:
    """Return whether uWSGI will fork workers from this process.

    By default, it forks without the interpreter's lock. If another thread holds that lock then, the worker
    waits for it forever."""
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "masterpid"):  # a program's own uwsgi.py
        return False
    if uwsgi.masterpid():
        return bool(uwsgi.masterpid() == os.getpid())
    return bool(uwsgi.worker_id() == 0 and uwsgi.numproc > 1)  # the first worker forks the others
