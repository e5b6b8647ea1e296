"""new_client: bounded, acknowledged, lazy; a bad URI is a clear error that keeps the password."""

from __future__ import annotations

import logging
import threading
import time
from pathlib import Path

import pytest
from pymongo.errors import ServerSelectionTimeoutError
from pymongo.write_concern import WriteConcern

from super_node.database.client import Connection, DatabaseConfigError, new_client
from tests.support.certificates import Authority
from tests.support.ports import free_port


@pytest.mark.parametrize(
    "uri",
    [
        "",
        "http://127.0.0.1",
        "mongodb://",
        "mongodb://h:port",
        "mongodb://[::1",
        "mongodb://h/a b",
        "mongodb://h/?w=0",
        "mongodb://h/?w=00&journal=false",
        "mongodb://h/?minPoolSize=200",
        "mongodb://joe5word@h/",
        "mongodb://joe:Pa55word@h/?minPoolSize=200",
        "mongodb://h/?nosuchoption=1",
        "mongodb://h/?retryWrites",
        "mongodb://h/?tls=true&tlsCAFile=/nonexistent/ca.pem",
        "mongodb://joe:Pa55word",
        "mongodb://joe:Pa55@word@h",
        "mongodb://joe:Pa55/word@h/db",
        "mongodb://joe:Pa55word@h:port",
        "mongodb://joe:Pa55word@h/?nosuchoption=1",
        "mongodb://joe:Pa55word@h/?w=0",
        "mongodb://h/?tlsCertificateKeyFilePassword=Pa55word&x=1",
        "mongodb://h/?authMechanismProperties=AWS_SESSION_TOKEN:Pa55word&journal=7",
        "mongodb+srv://joe:Pa55word@nodots:port",
    ],
)
def test_a_bad_uri_is_one_line_that_names_the_key_and_keeps_the_secret(uri: str) -> None:
    with pytest.raises(DatabaseConfigError) as caught:
        new_client(uri)
    message = str(caught.value)
    assert message.startswith("database.uri: ")
    assert "\n" not in message
    assert "Pa55" not in message
    assert "5word" not in message
    assert "5/word" not in message
    # Nor may a traceback show pymongo's words.
    assert caught.value.__suppress_context__ or caught.value.__context__ is None


def test_writes_wait_for_a_majority_and_its_journal_unless_the_uri_says_otherwise() -> None:
    assert new_client("mongodb://h").write_concern == WriteConcern("majority", 10_000, j=True)
    assert new_client("mongodb://h/?w=1").write_concern == WriteConcern(1, 10_000, j=True)
    asked = new_client("mongodb://h/?w=2&journal=false&wtimeoutMS=50").write_concern
    assert asked == WriteConcern(2, 50, j=False)


def test_every_wait_is_bounded_and_dates_are_aware() -> None:
    for host, timeout_s in (("localhost", 2), ("h", 5)):
        options = new_client(f"mongodb://{host}").options
        assert options.server_selection_timeout == options.pool_options.connect_timeout == timeout_s
    assert options.pool_options.socket_timeout == 20
    assert options.codec_options.tz_aware
    assert new_client("mongodb://h/?socketTimeoutMS=7000").options.pool_options.socket_timeout == 7


def test_it_connects_at_the_first_operation_and_gives_up_in_time() -> None:
    started_s, threads = time.monotonic(), set(threading.enumerate())
    with new_client(f"mongodb://127.0.0.1:{free_port()}", timeout_ms=200) as client:
        assert set(threading.enumerate()) <= threads  # pymongo connects in threads of its own
        with pytest.raises(ServerSelectionTimeoutError):
            client.admin.command("ping")
    assert time.monotonic() - started_s < 5


def test_a_name_that_dns_does_not_know_is_an_outage_and_no_config_error() -> None:
    new_client("mongodb+srv://joe:pw@cluster0.invalid/").close()


@pytest.mark.parametrize("options", ["", "?directConnection=true&retryWrites=false", "?w=1&journal=true"])
def test_the_write_concern_works_with_the_server(server, name: str, options: str) -> None:
    with new_client(f"mongodb://127.0.0.1:{server.port}/{options}") as client:
        assert client[name]["c"].insert_one({"_id": 1}).acknowledged


def test_what_is_wrong_beside_the_password_is_told() -> None:
    with pytest.raises(DatabaseConfigError, match="minPoolSize must be smaller"):
        new_client("mongodb://joe:Pa55word@h/?minPoolSize=200")


def test_a_new_ca_counts_at_once_and_a_broken_one_never(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "super_node.database.client")
    authorities = [Authority(tmp_path / name) for name in ("old", "new")]
    old, new = ((each.directory / "ca.pem").read_bytes() for each in authorities)
    ca = tmp_path / "ca.pem"
    ca.write_bytes(old)
    uri = f"mongodb://h/?tls=true&tlsCAFile={ca}"
    connection = Connection(uri, lambda: new_client(uri))
    first = connection.client()
    assert connection.client() is first
    ca.write_text("half a file")
    assert connection.client() is first
    assert "are rejected" in caplog.text
    ca.write_bytes(new)
    second = connection.client()
    assert second is not first
    assert connection.client() is second
    assert "are in use" in caplog.text
    connection.close()
