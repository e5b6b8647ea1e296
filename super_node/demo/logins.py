"""The demo's login links, one for each role."""

from __future__ import annotations

from super_node.demo.sample_fleet import DISPUTED
from super_node.ledger.enrollment.logins import MAX_LINK_S, LoginRole
from super_node.operations import people
from super_node.runtime.asking import Asker, ClusterError

_TASKS = {
    LoginRole.OPERATOR: "decide the dispute, edit the fleet, invite people",
    LoginRole.TREASURER: "review the closed period, download its SEPA file",
    LoginRole.OWNER: f"see the services, the pay and the dispute of {DISPUTED.owner.name}",
}


def login_lines(cluster: Asker, site: str, command: str) -> list[str]:
    """Create the users that are missing, and return a text that ends with their links.

    command: `login-link` as the user would type it. A link has its own line, which makes it easy to copy."""
    lines = [
        "A browser holds one login at a time: open a second role in a private window.",
        f"For a new link (also with {LoginRole.TREASURER}, or --owner {DISPUTED.owner.id}):",
        f"    {command} {LoginRole.OPERATOR}",
        "",
        f"Log in. Each link works once, within {MAX_LINK_S // 3600} hours.",
        "",
    ]
    for role, task in _TASKS.items():
        lines += [f"  As the {role}: {task}", f"    {_link(cluster, site, role)}"]
    return lines


def _link(cluster: Asker, site: str, role: LoginRole) -> str:
    try:
        if role == LoginRole.OWNER:
            user = people.add_owner(cluster, DISPUTED.owner.id)
        else:
            user = role.value
            people.add_staff(cluster, user, role)
        return people.make_link(cluster, site, user, MAX_LINK_S)
    except ClusterError as error:  # in kept data, the user may be revoked
        return f"no link: {error}"
