"""Changing a role, revoking and restoring a user, and what the audit trail says about that."""

from __future__ import annotations

import pytest

from super_node.operations import people
from super_node.runtime.asking import ClusterError
from tests.support.local_network import LocalNetwork
from tests.support.visitors import Visitor


@pytest.fixture
def olaf(local: LocalNetwork) -> Visitor:
    """The operator, whose colleague is the treasurer tina."""
    people.add_staff(local.admin, "tina", "treasurer", "tina@example.org")
    return local.visitor("operator", user="olaf")


def logged_in(local: LocalNetwork, user: str) -> Visitor:
    visitor = local.visitor()
    visitor.log_in(people.make_link(local.admin, local.url, user))
    return visitor


def roles(local: LocalNetwork) -> dict[str, str]:
    return {person.user: person.role for person in people.read_people(local.admin).persons}


def test_a_new_role_replaces_the_permissions_and_ends_the_sessions(
    local: LocalNetwork, olaf: Visitor
) -> None:
    url = olaf.get("/people").links["Change role: tina"]
    olaf.send(url, "Change the role", role="operator")
    tina = logged_in(local, "tina")
    assert tina.get("/people").code == 200

    olaf.send(url, "Change the role", role="auditor")
    assert tina.request("GET", "/audit").code != 200
    tina = logged_in(local, "tina")
    assert (tina.get("/audit").code, tina.get("/people").code) == (200, 403)
    assert "changed the role of tina. permissions: operator → auditor" in olaf.get("/audit").text
    assert "tina@example.org" in olaf.get("/people").text


def test_the_last_operator_stays(local: LocalNetwork, olaf: Visitor) -> None:
    assert "your own role" in olaf.get("/people/olaf/role").text
    assert "last operator" in local.run("login-link", "olaf", "--new-role", "auditor").err

    assert local.run("login-link", "tina", "--new-role", "operator").code == 0
    assert local.run("login-link", "olaf", "--new-role", "auditor").code == 0
    assert roles(local) == {"olaf": "auditor", "tina": "operator"}


@pytest.mark.usefixtures("olaf")
@pytest.mark.parametrize("user", ["nobody", "owner.ann", "tina"])
def test_only_active_staff_get_another_role(local: LocalNetwork, user: str) -> None:
    local.cluster.add_fleet()
    people.add_owner(local.admin, "ann")
    local.admin.ask("LOGIN", "REVOKE", "tina")
    with pytest.raises(ClusterError):
        people.change_role(local.admin, user, "operator")


def test_under_approval_a_second_user_confirms_a_role(local: LocalNetwork, olaf: Visitor) -> None:
    people.add_staff(local.admin, "aldo", "auditor", "aldo@example.org")
    local.cluster.ask("SETTINGS", "SET", "payouts.approval", "true")
    waiting = olaf.send("/people/aldo/role", "Change the role", role="treasurer")
    serial = waiting.form("Reject").values
    olaf.request("POST", "/people/proposals", serial | {"decision": "CONFIRM"})
    assert roles(local)["aldo"] == "auditor"

    logged_in(local, "tina").send("/people/proposals", "Confirm")
    assert roles(local)["aldo"] == "treasurer"
    assert "tina confirmed the role treasurer for aldo" in olaf.get("/audit").text


def test_a_revocation_and_a_restoration_read_as_such(local: LocalNetwork, olaf: Visitor) -> None:
    logged_in(local, "tina")
    olaf.send("/people/tina/revoke", "Revoke access")
    assert "olaf revoked the access of tina" in olaf.get("/audit?q=revoke").text

    assert olaf.send("/people", "Restore").text.count("Logged in") == 1
    trail = olaf.get("/audit").text
    assert "restored the access of tina" in trail and "custom" not in trail
    assert "removed the email address of tina. email: tina@example.org → none" in trail


def test_only_an_operator_without_another_is_told_to_invite_a_deputy(local: LocalNetwork) -> None:
    local.visitor("treasurer")
    local.cluster.ok("ACL", "SETUSER", "root", "on", "~*", "&*", "+@all")
    local.cluster.ok("LOGIN", "ADD", "root", "other", "")
    root = logged_in(local, "root")
    assert "only operator" in root.get("/people").text
    local.visitor("operator")
    assert "only operator" not in root.get("/people").text
