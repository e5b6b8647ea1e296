"""The new machine's side of the exchange in operations/joining.py. Everything raises SetupError."""

from __future__ import annotations

import http.client
import ssl
import time
from collections import deque
from collections.abc import Callable
from contextlib import closing
from typing import NamedTuple

import msgspec

from super_node.cli.setup.errors import SetupError
from super_node.ledger.node_invitation_commands import EXPIRED
from super_node.operations.joining import DIAL_S, Grant, Greeting, JoinApplication, Offer, Token, pin_of
from super_node.raft.text.formatting import short_duration, shown_address
from super_node.raft.version import VERSION
from super_node.remote.link import Address, reason_of
from super_node.runtime.asking import UPGRADE_NEEDED
from super_node.runtime.formatting import printable
from super_node.runtime.rules import NEWEST, OLDEST_RUNNING
from super_node.security.unverified import unverified_context

CLOCK_TOLERANCE_S = 2  # beyond this, `status` would report the clock
_REPLY_S = 40.0
_MAX_REPLY_BYTES = 64 << 20


class MemberError(SetupError):
    """One member has failed, so another member may succeed."""


class UnavailableMemberError(MemberError):
    """A member has replied that it cannot serve, for example because it has no leader."""


class _Refusal(msgspec.Struct):
    error: str


class Inviter(NamedTuple):
    """A member's HTTPS port. `tls` trusts only the CA that the token pins."""

    address: Address
    tls: ssl.SSLContext

    def offer(self, application: JoinApplication) -> Offer:
        """Have the member check the token and describe the cluster."""
        return _request(self, "/join/offer", application, Offer)

    def dial_back(self, application: JoinApplication) -> list[int]:
        """Return this machine's ports that the member cannot reach."""
        return _request(self, "/join/dial", application, list[int])

    def can_read_database(self, application: JoinApplication) -> bool:
        """Have the member test its own connection to MongoDB."""
        return _request(self, "/join/database", application, bool)

    def redeem(self, application: JoinApplication) -> Grant:
        """Use the token up. Idempotent for the application's claim."""
        return _request(self, "/join", application, Grant)


class Inviters:
    """The members that a token names. A member is used until it fails, and then the next member is."""

    def __init__(self, token: Token) -> None:
        self._token = token
        self._addresses = deque(token.addresses)
        self._current: Inviter | None = None
        self._failures: list[str] = []

    def run[Reply](self, step: Callable[[Inviter], Reply]) -> Reply:
        """Return the result of an idempotent step with the first member that can serve it."""
        while self._addresses:
            try:
                if self._current is None:
                    self._current = _greet(self._addresses[0], self._token)
                return step(self._current)
            except MemberError as error:
                if str(error) not in self._failures:
                    self._failures.append(str(error))
                self._addresses.popleft()
                self._current = None
        raise SetupError("; ".join(self._failures))


def _greet(address: Address, token: Token) -> Inviter:
    """Return a member after comparing the CA, the clocks and the releases."""
    sent_s = time.time()
    greeting = _request(Inviter(address, unverified_context()), "/join", None, Greeting)
    if pin_of(greeting.ca) != token.pin:
        raise MemberError(
            f"the token is for another cluster than the one at {shown_address(address)}, whose CA differs: "
            "run `invite-node` on the cluster that you want to join"
        )
    if greeting.time_s >= token.expires_s:
        raise SetupError(EXPIRED)
    _check_greeting(greeting, sent_s, time.time())
    return Inviter(address, ssl.create_default_context(cadata=greeting.ca))


def _check_greeting(greeting: Greeting, sent_s: float, received_s: float) -> None:
    for difference_s, direction in (
        (sent_s - greeting.time_s, "ahead of"),
        (greeting.time_s - received_s, "behind"),
    ):
        if difference_s > CLOCK_TOLERANCE_S:
            raise SetupError(
                f"this machine's clock is {short_duration(difference_s)} {direction} the cluster's: run "
                "`sudo timedatectl set-ntp true` on the machine whose clock is wrong"
            )
    if greeting.rules < OLDEST_RUNNING:
        raise SetupError(f"the cluster runs release {printable(greeting.version)}, so {UPGRADE_NEEDED}")
    if greeting.rules > NEWEST:
        raise SetupError(
            f"this machine has release {VERSION}: install the cluster's, {printable(greeting.version)}"
        )


def _request[Reply](
    inviter: Inviter, path: str, application: JoinApplication | None, kind: type[Reply]
) -> Reply:
    where = shown_address(inviter.address)
    connection = http.client.HTTPSConnection(*inviter.address, timeout=DIAL_S, context=inviter.tls)
    try:
        with closing(connection):
            connection.connect()
            connection.sock.settimeout(_REPLY_S)
            if application is None:
                connection.request("GET", path)
            else:
                connection.request("POST", path, msgspec.json.encode(application))
            response = connection.getresponse()
            body = response.read(_MAX_REPLY_BYTES)
        if response.status == http.client.OK:
            return msgspec.json.decode(body, type=kind)
        refusal = msgspec.json.decode(body, type=_Refusal)
    except ssl.SSLCertVerificationError as error:
        raise MemberError(f"{where} is not a node of the token's cluster: {error.verify_message}") from None
    except ConnectionResetError, ssl.SSLEOFError, http.client.IncompleteRead:
        raise MemberError(f"{where} has closed the connection: repeat this command") from None
    except ssl.SSLError, http.client.HTTPException, ValueError, RecursionError:
        raise MemberError(f"{where} does not reply as a node of the token's cluster") from None
    except OSError as error:
        raise MemberError(
            f"this machine cannot reach {where} ({reason_of(error)}): check that the node runs, and open "
            f"TCP port {inviter.address[1]} in its firewall. Then repeat this command"
        ) from None

    reason = printable(refusal.error.removeprefix("ERR "))
    if response.status == http.client.BAD_REQUEST:  # every member would refuse this token or request
        raise SetupError(reason)
    raise UnavailableMemberError(
        f'the node at {where} cannot admit a machine, and replied "{reason}": check `status` on that machine '
        "and repeat this command, or run `invite-node` on a healthy machine for a new token"
    )
