"""Runs one probe within its timeout, and decides whether a silence is the node's own fault.

Each check type is a module that TYPES in ledger/measurement/check_types.py names. It defines a function
`probe`, as `TypeProbe` describes.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Coroutine
from functools import cache
from importlib import import_module
from typing import Any

from super_node.checks.curl import Client
from super_node.checks.dial import NO_ROUTE_HERE, Attempt, DialedConnection
from super_node.checks.guard import Guard
from super_node.checks.host_names import ascii_host, resolve
from super_node.checks.hosts import dialed_target
from super_node.checks.jsonpath import compile_path
from super_node.checks.last_addresses import LastAddresses
from super_node.checks.names import Names
from super_node.checks.result import ProbeError, Result
from super_node.checks.rounds import Setup
from super_node.ledger.measurement.check_parser import parse_check
from super_node.ledger.measurement.check_types import SECRET_PART, TYPES, Check, Endpoint, Target
from super_node.ledger.measurement.findings import PASSED, REFERENCE_ANSWERED, RESPONDED, SILENT, FindingCode

# A control's timeout, as a share of the probe's. It starts by half time, so it ends before the probe does.
CONTROL_SHARE = 0.4
LONGEST_CONTROL_S = 2.0
_DEAD_REFERENCES = "no URL in checks.reference responds, although services do; correct that setting"


# Probes a service through the Attempt. The Target has an ASCII host. Raises ProbeError.
TypeProbe = Callable[[Endpoint, Target, Attempt, Client], Awaitable[Result]]


@cache
def probe_of(scheme: str) -> TypeProbe:
    """Return a check type's function. Only the types in use are imported, because some need a library."""
    probe: TypeProbe = import_module(f"super_node.checks.{TYPES[scheme].module}").probe
    return probe


class _Control:
    """A question about this node's own network. Probes that fail at about the same time share one answer."""

    def __init__(self, ask: Callable[[float], Coroutine[Any, Any, bool]]) -> None:
        self._ask = ask
        self._latest: asyncio.Task[bool] | None = None
        self._valid_until = -math.inf

    def answer(self, wait_s: float) -> asyncio.Task[bool]:
        """Return the answer for a probe whose timeout is wait_s."""
        loop, seconds = asyncio.get_running_loop(), min(CONTROL_SHARE * wait_s, LONGEST_CONTROL_S)
        if self._latest is None or loop.time() >= self._valid_until:
            self._latest, self._valid_until = loop.create_task(self._ask(seconds)), loop.time() + seconds
        return self._latest


class Prober:
    """resolve and line are all that touches the network."""

    def __init__(
        self,
        setup: Setup,
        resolve: Callable[[str], list[str]] = resolve,
        line: type[DialedConnection] = DialedConnection,
    ) -> None:
        self._guard, self._names, self._line = Guard(setup.settings.networks), Names(resolve), line
        self._client = Client(setup)
        self._last = LastAddresses(setup.directory, self._guard)
        self._references = [parse_check(url.encode(), []) for url in setup.settings.reference]
        self._resolver, self._network = _Control(self._resolver_works), _Control(self._reference_answers)
        # None unless the references are silent. Then: the widest scope in which a service has responded.
        self._scope_reached: int | None = None

    async def probe(self, check: Endpoint, wait_s: float, extra_s: float = 0.0) -> Result:
        """Return what the service does within wait_s. Lookups extend that time by up to extra_s.

        The caller applies WITHIN and FRESH."""
        attempt = Attempt(self._guard, self._names, self._line, wait_s, extra_s)
        answers: dict[_Control, asyncio.Task[bool]] = {}

        def ask(saw: FindingCode) -> None:
            for control in self._controls(saw, attempt):
                answers[control] = answers.get(control) or control.answer(wait_s)

        halfway = asyncio.get_running_loop().call_later(wait_s / 2, lambda: ask(attempt.if_late.saw))
        try:
            result = await self._run(check, attempt)
        finally:
            halfway.cancel()
        if result.saw in PASSED:
            self._last.record(check, attempt.reached)
            result.note = result.note or self._last.problem
        elif result.saw is FindingCode.FORBIDDEN or result.saw in NO_ROUTE_HERE:
            result.has_moved = self._last.has_moved(check, attempt.not_dialed)
        ask(result.saw)
        for control in self._controls(result.saw, attempt):
            # Only a redirect can start a control so late that it ends after the probe's deadline.
            if not await asyncio.shield(answers[control]):
                if control is self._network and attempt.scope <= (self._scope_reached or 0):
                    result.note = result.note or _DEAD_REFERENCES
                    break
                fault = (
                    "resolver does not reply" if control is self._resolver else "checks.reference is silent"
                )
                result = Result(FindingCode.OFFLINE, note=f"this node's {fault}; check its network")
                break
            if control is self._network and result.saw in SILENT:
                result.number = REFERENCE_ANSWERED
            elif control is self._network:
                result.saw = FindingCode.UNDIALABLE
        if self._scope_reached is not None and result.saw in RESPONDED:
            self._network.answer(wait_s).add_done_callback(lambda _: self._reached(attempt.scope))
        if check.has_secret_host:
            for address in attempt.not_dialed:
                result.note = result.note.replace(str(address), SECRET_PART)
        result.queued_s, result.address = attempt.queued_s, attempt.own_address
        return result

    def _reached(self, scope: int) -> None:
        """Note that a service has responded. If the references are still silent, the fault is theirs."""
        if self._scope_reached is not None:
            self._scope_reached = max(self._scope_reached, scope)

    def _controls(self, saw: FindingCode, attempt: Attempt) -> list[_Control]:
        """Return the controls that must pass before this result counts against the service."""
        controls = [self._resolver] if saw is FindingCode.NO_ADDRESS and not attempt.name_is_unknown else []
        if self._references and (saw in SILENT or saw in NO_ROUTE_HERE):
            controls.append(self._network)
        return controls

    async def _run(self, check: Endpoint, attempt: Attempt) -> Result:
        try:
            attempt.target, attempt.dialed = _usable_targets(check)
            async with attempt.timeout:
                return await probe_of(attempt.target.scheme)(check, attempt.target, attempt, self._client)
        except TimeoutError:
            return attempt.if_late
        except ProbeError as error:
            return error.result

    async def _resolver_works(self, wait_s: float) -> bool:
        try:
            return await asyncio.wait_for(self._names.resolver_works(), wait_s)
        except TimeoutError:
            return False

    async def _reference_answers(self, wait_s: float) -> bool:
        """Whether any reference accepts a connection. A refusal may come from a local firewall."""
        probes = [
            asyncio.create_task(self._run(each, Attempt(_ANY_ADDRESS, self._names, self._line, wait_s, 0)))
            for each in self._references
        ]
        try:
            for probe in asyncio.as_completed(probes):
                if (await probe).saw in RESPONDED:
                    self._scope_reached = None
                    return True
            self._scope_reached = self._scope_reached or 0
            return False
        finally:
            for each in probes:
                each.cancel()


class _NoGuard(Guard):
    """For checks.reference, which the node's operator has chosen."""

    def allows(self, _address: object, /) -> bool:
        return True


_ANY_ADDRESS = _NoGuard(())


def _usable_targets(check: Endpoint) -> tuple[Target, Target]:
    """Return `target` and `dialed` with ASCII hosts. Raises ProbeError if no probe could apply the check."""
    try:
        if isinstance(check, Check) and check.secrets_lost:
            raise ValueError("a restore has lost its secrets")
        for _, path in check.paths:
            compile_path(path)
        target = _in_ascii(check.probed_url, None)
        return target, target if check.connect is None else _in_ascii(check.probed_url, check.connect)
    except ValueError as error:
        raise ProbeError(
            FindingCode.UNUSABLE, note=f"its check is unusable ({error}); set it again"
        ) from None


def _in_ascii(url: str, connect: str | None) -> Target:
    target = dialed_target(url, connect)
    host = ascii_host(target.host)
    return target if host == target.host else target._replace(host=host)
