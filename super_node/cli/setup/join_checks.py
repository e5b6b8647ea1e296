"""What `join` finds out before it changes anything. Everything raises SetupError."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import count
from typing import NamedTuple

from super_node.cli.output import tell_step
from super_node.cli.setup import common, machine_checks
from super_node.cli.setup.errors import SetupError
from super_node.cli.setup.inviter import Inviter, MemberError, UnavailableMemberError
from super_node.operations.joining import JoinApplication, Offer, ports_of, unreachable_ports
from super_node.raft.settings import Member
from super_node.raft.settings.conflicts import is_loopback
from super_node.raft.text.formatting import numbered
from super_node.settings import is_loopback_uri


class Checked(NamedTuple):
    """replaces: the id of a lost node, or 0. others: the members that stay."""

    site: str
    replaces: int
    others: list[Member]
    web_url: str | None


def check_joining(inviter: Inviter, application: JoinApplication) -> Checked:
    """Check the token, the ports in both directions, the site's name and MongoDB."""
    node = application.node
    offer = inviter.offer(application)
    tell_step("the token is valid, and the clocks agree")
    if is_loopback(node.host) != is_loopback(inviter.address[0]):
        raise SetupError(
            f"{node.host} and {inviter.address[0]} cannot be in one cluster, because other machines cannot "
            "reach a loopback address: correct --host"
        )
    machine_checks.check_ports(node)
    # This machine's ports are free, so a member with its address is not running.
    down = [each for each in offer.members if _same_address(each, node) or not _is_up(offer, each)]
    with machine_checks.listening(node, application.banner):
        for member in offer.members:
            if member not in down:
                _check_inbound(inviter, member, application)
        machine_checks.check_own_address(node, application.banner)
    tell_step("the machines reach each other's ports")

    replaces = _replaced(offer, application, down)
    others = [each for each in offer.members if each.id != replaces]
    site = _free_site(application.site, {offer.sites.get(each.id, "").casefold() for each in others})
    if offer.database.enabled:
        if (
            is_loopback_uri(offer.database.uri)
            and node.host != inviter.address[0]
            and not is_loopback(node.host)
        ):
            raise SetupError(
                f"database.uri on {inviter.address[0]} is a loopback address, so each leader would write to "
                "another MongoDB. In that machine's config.yaml, use an address that all machines can reach, "
                "and restart its node"
            )
        _check_database(inviter, offer, application)
    return Checked(site, replaces, others, offer.web_url)


def _check_database(inviter: Inviter, offer: Offer, application: JoinApplication) -> None:
    """The cluster works without MongoDB, so only a fault of this machine alone prevents the join."""
    try:
        machine_checks.check_database(offer.database, must_be_empty=False)
    except machine_checks.DatabaseFaultError as fault:
        try:
            is_usable_there = inviter.can_read_database(application)
        except MemberError:
            raise fault from None
        if is_usable_there:
            raise SetupError(f"{fault}. The member at {inviter.address[0]} can use that MongoDB") from None
        common.warn(
            f"{fault}. The member at {inviter.address[0]} cannot use that MongoDB either, so this machine "
            "joins without the test. When MongoDB is back, make sure that it accepts this machine too"
        )


def _same_address(member: Member, node: Member) -> bool:
    return (member.host, member.raft_port) == (node.host, node.raft_port)


def _is_up(offer: Offer, member: Member) -> bool:
    """This machine must reach every member that the cluster reaches."""
    if member.id in offer.silent:
        return False
    closed = unreachable_ports(member)
    if closed == ports_of(member) and member.id == offer.replaces:
        return False
    if closed:
        name = offer.sites.get(member.id, f"node {member.id}")
        raise SetupError(
            f"this machine cannot reach TCP {numbered('port', closed)} of {name} at {member.host}: allow "
            "that in the firewalls between the machines"
        )
    return True


def _check_inbound(inviter: Inviter, member: Member, application: JoinApplication) -> None:
    """While the inviter has a quorum, a member that cannot serve is skipped like a member that is down."""
    address = (member.host, member.http_port)
    try:
        closed = Inviter(address, inviter.tls).dial_back(application)
    except UnavailableMemberError:
        if address == inviter.address:
            raise
        common.warn(
            f"node {member.id} at {member.host} cannot serve requests, so it has not tested this machine's "
            "ports: check `status` on that machine"
        )
        return
    if closed:
        raise SetupError(
            f"{member.host} cannot reach TCP {numbered('port', closed)} of this machine at "
            f"{application.node.host}: allow that in the firewalls, or give the right address with --host. "
            "Behind NAT, forward the ports"
        )


def _replaced(offer: Offer, application: JoinApplication, down: Sequence[Member]) -> int:
    """Return the unreachable node with this machine's address or site, or else the token's; 0 if none."""
    node, site = application.node, application.site.casefold()
    candidates = [
        *(each for each in down if _same_address(each, node)),
        *(each for each in down if site and offer.sites.get(each.id, "").casefold() == site),
        *(each for each in down if each.id == offer.replaces),
    ]
    return candidates[0].id if candidates else 0


def _free_site(given: str, taken: set[str]) -> str:
    if given and given.casefold() in taken:
        raise SetupError(f"another node has the name {given}: choose another --site")
    site = given or common.default_site()
    numbers = count(2)
    while site.casefold() in taken:
        site = f"{common.default_site()} {next(numbers)}"
    return site
