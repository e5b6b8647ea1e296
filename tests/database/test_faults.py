"""Each error of MongoDB is told as what it is, with what to do."""

from __future__ import annotations

import dns.resolver
import pytest
from pymongo.errors import AutoReconnect, ConfigurationError, OperationFailure, WTimeoutError

from super_node.database.client import DatabaseConfigError, new_client
from super_node.database.faults import fault_of
from super_node.database.writer import RefusedDocumentError


@pytest.mark.parametrize(
    ("code", "state", "cure"),
    [
        (13, "refused", "role readWrite"),
        (18, "refused", "user, password"),
        (121, "refused", "validator"),
        (371, "refused", "allow them"),
        (11000, "refused", "index"),
        (8000, "refused", "quota"),
        (8000, "refused", "user, password"),
        (14031, "refused", "free space"),
        (2, "refused", "log"),
        (133, "away", "nothing to do"),
        (202, "away", "nothing to do"),
        (463, "away", "nothing to do"),
        (11601, "away", "nothing to do"),
    ],
)
@pytest.mark.parametrize("kind", [OperationFailure, RefusedDocumentError])
def test_a_code_is_told_as_what_it_is(code: int, state: str, cure: str, kind: type[Exception]) -> None:
    fault = fault_of(kind("told so", code))
    assert fault.state == state
    assert "told so" in fault.description
    assert cure in fault.fix
    assert ("role" in fault.fix) is (code == 13)


@pytest.mark.parametrize(
    "label", ["RetryableWriteError", "TransientTransactionError", "RetryableError", "SystemOverloadedError"]
)
def test_a_label_says_that_it_passes(label: str) -> None:
    """So do errors that a later MongoDB will have."""
    assert fault_of(OperationFailure("new", 99_999, {"errorLabels": [label]})).state == "away"
    assert fault_of(OperationFailure("new", 99_999, {"errorLabels": ["Other"]})).state == "refused"


def test_what_has_no_code_is_told_as_well() -> None:
    assert fault_of(AutoReconnect("refused")).fix.startswith("start it")
    assert "missing members" in fault_of(WTimeoutError("waiting", 64)).fix
    assert "tls options" in fault_of(AutoReconnect("SSL handshake failed: a: b")).fix
    for wrong in (ConfigurationError("no"), DatabaseConfigError("no")):
        assert fault_of(wrong).state == "refused"
        assert "database.uri" in fault_of(wrong).fix


def test_a_failed_handshake_may_come_from_the_access_list_of_atlas() -> None:
    assert "access list" in fault_of(AutoReconnect("SSL handshake failed: a: tlsv1 alert internal error")).fix


def test_a_name_that_cannot_be_resolved_is_no_refusal(monkeypatch: pytest.MonkeyPatch) -> None:
    def resolve(*_: object, **__: object) -> None:
        raise dns.resolver.NXDOMAIN

    monkeypatch.setattr(dns.resolver, "resolve", resolve)
    with (
        pytest.raises(ConfigurationError) as raised,
        new_client("mongodb+srv://db.cluster.invalid") as client,
    ):
        client["a"]["b"].find_one()
    assert fault_of(raised.value).state == "away"
