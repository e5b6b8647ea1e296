"""The new machine's side of the exchange in operations/joining.py. Everything raises SetupError."""

from __future__ import annotations

import http.client
import ssl
import time
from contextlib import closing
from typing import NamedTuple, TypeVar

import msgspec

from super_node.cli.output import printable
from super_node.cli.setup.errors import SetupError
from super_node.ledger.node_invitation_commands import EXPIRED
from super_node.operations.joining import DIAL_S, Application, Grant, Greeting, Offer, Token, pin_of
from super_node.remote.link import Address, reason_of
from super_node.runtime.formatting import duration, shown_address
from super_node.runtime.program import VERSION
from super_node.runtime.rules import NEWEST
from super_node.security.unverified import unverified_context

CLOCK_TOLERANCE_S = 2  # beyond this, `status` would report the clock
_REPLY_S = 40.0
_MAX_REPLY_BYTES = 64 << 20
_Reply = TypeVar("_Reply")


class _Refusal(msgspec.Struct):
    error: str


class Inviter(NamedTuple):
    """A member's HTTPS port. `tls` trusts only the CA that the token pins."""

    address: Address
    tls: ssl.SSLContext

    def offer(self, application: Application) -> Offer:
        """Have the member check the token and describe the cluster."""
        return _request(self, "/join/offer", application, Offer)

    def dial_back(self, application: Application) -> list[int]:
        """Return this machine's ports that the member cannot reach."""
        return _request(self, "/join/dial", application, list[int])

    def redeem(self, application: Application) -> Grant:
        """Use the token up. Idempotent for the application's claim."""
        return _request(self, "/join", application, Grant)


def find_inviter(token: Token) -> Inviter:
    """Return the token's first member that replies, after comparing the CA, the clocks and the releases."""
    unverified = unverified_context()
    failures = []
    for address in token.addresses:
        sent_s = time.time()
        try:
            greeting = _request(Inviter(address, unverified), "/join", None, Greeting)
        except SetupError as error:
            failures.append(str(error))
            continue
        if pin_of(greeting.ca) == token.pin:
            if greeting.time_s >= token.expires_s:
                raise SetupError(EXPIRED)
            _check_greeting(greeting, sent_s, time.time())
            return Inviter(address, ssl.create_default_context(cadata=greeting.ca))
        failures.append(
            f"the token is for another cluster than the one at {shown_address(address)}, whose CA differs: "
            "run `invite-node` on the cluster that you want to join"
        )
    raise SetupError("; ".join(failures))


def _check_greeting(greeting: Greeting, sent_s: float, received_s: float) -> None:
    for difference_s, direction in (
        (sent_s - greeting.time_s, "ahead of"),
        (greeting.time_s - received_s, "behind"),
    ):
        if difference_s > CLOCK_TOLERANCE_S:
            raise SetupError(
                f"this machine's clock is {duration(str(difference_s))} {direction} the cluster's: run "
                "`sudo timedatectl set-ntp true` on the machine whose clock is wrong"
            )
    if greeting.rules > NEWEST:
        raise SetupError(
            f"this machine has release {VERSION}: install the cluster's, {printable(greeting.version)}"
        )


def _request(inviter: Inviter, path: str, application: Application | None, kind: type[_Reply]) -> _Reply:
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
        raise SetupError(f"{where} is not a node of the token's cluster: {error.verify_message}") from None
    except (ConnectionResetError, ssl.SSLEOFError, http.client.IncompleteRead):
        raise SetupError(f"{where} has closed the connection: repeat this command") from None
    except (ssl.SSLError, http.client.HTTPException, ValueError, RecursionError):
        raise SetupError(f"{where} does not reply as a node of the token's cluster") from None
    except OSError as error:
        raise SetupError(
            f"this machine cannot reach {where} ({reason_of(error)}): check that the node runs, and open "
            f"TCP port {inviter.address[1]} in its firewall. Then repeat this command"
        ) from None
    raise SetupError(printable(refusal.error.removeprefix("ERR ")))
