"""The addresses at which each check last passed on this node.

When the node cannot dial a check's current address, the stored addresses identify the cause. If the node
could still dial the stored addresses, the check has *moved*: the service's owner has changed a DNS record or
a redirect. Otherwise the check is new, or the node's network or settings have changed.

The file is a JSON object with a list of addresses for each check's digest. It is only a cache: without it,
no check counts as moved until it has passed again.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections import OrderedDict
from collections.abc import Container, Iterable
from pathlib import Path

import msgspec

from super_node.checks.guard import Address, Guard, address_of, has_route
from super_node.ledger.enrollment.terms import MAX_CHECKS
from super_node.ledger.measurement.check_parser import MAX_ENDPOINTS
from super_node.ledger.measurement.check_types import Endpoint

NAME = "last-addresses.json"
MOST_KEPT = 2 * MAX_CHECKS * MAX_ENDPOINTS  # beyond that, the least recently used are dropped
SAVE_EVERY_S = 30.0  # at most: some names have another address in every lookup

_Addresses = dict[str, tuple[str, ...]]


class LastAddresses:
    """directory: the node's own, or "" for no file. problem: why the file cannot be used, for the log."""

    def __init__(self, directory: str, guard: Guard) -> None:
        self._file = Path(directory, NAME) if directory else None
        self._guard = guard
        self._is_saved = True
        self._saving: asyncio.Task[None] | None = None
        self.problem = ""
        self._addresses = OrderedDict(self._read(self._file) if self._file else {})

    def record(self, check: Endpoint, reached: Iterable[Address]) -> None:
        """Note the addresses of a probe that has passed."""
        key, addresses = _digest(check), tuple(map(str, reached))
        if self._addresses.pop(key, None) != addresses:
            self._is_saved = False
        self._addresses[key] = addresses
        if len(self._addresses) > MOST_KEPT:
            self._addresses.popitem(last=False)
        if self._file and not self._is_saved and (self._saving is None or self._saving.done()):
            self._saving = asyncio.create_task(self._save(self._file))

    def has_moved(self, check: Endpoint, not_dialed: Container[Address]) -> bool:
        """Whether a check that leads to addresses that are not dialed has left some that would be."""
        key = _digest(check)
        if key not in self._addresses:
            return False
        self._addresses.move_to_end(key)
        return all(
            each not in not_dialed and self._guard.allows(each) and has_route(each)
            for each in map(address_of, self._addresses[key])
        )

    def _read(self, file: Path) -> _Addresses:
        try:
            return msgspec.json.decode(file.read_bytes(), type=_Addresses)
        except FileNotFoundError:
            return {}
        except (OSError, ValueError) as error:
            self.problem = f"{file} cannot be read, and will be replaced: {error}"
            return {}

    async def _save(self, file: Path) -> None:
        while not self._is_saved:
            self._is_saved = True
            try:
                await asyncio.to_thread(_replace, file, msgspec.json.encode(self._addresses))
                self.problem = ""
            except OSError as error:
                self._is_saved = False
                self.problem = f"{file} cannot be written: {error.strerror}; check the disk"
            await asyncio.sleep(SAVE_EVERY_S)


def _digest(check: Endpoint) -> str:
    """Return a digest of what decides a check's addresses. The URL itself can contain a key."""
    text = f"{check.probed_url} {check.connect} {check.redirects}"
    return hashlib.blake2b(text.encode(), digest_size=12).hexdigest()


def _replace(file: Path, content: bytes) -> None:
    new = file.with_suffix(".new")
    new.write_bytes(content)
    new.replace(file)
