"""Fixtures of the database tests: a client, a database and a server of the test's own."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from tests.database.database_support import Projectors
from tests.support.ports import free_port


@pytest.fixture
def own_server(tmp_path: Path, any_mongodb: None) -> Iterator[EmbeddedServer]:
    """A server, not yet started, that the test may kill."""
    own = EmbeddedServer(tmp_path / "mongo", port=free_port())
    yield own
    own.kill()


_numbers = itertools.count(1)


@pytest.fixture
def name() -> str:
    """A database of the test's own."""
    return f"super_node_{next(_numbers)}"


@pytest.fixture
def client(server: EmbeddedServer) -> Iterator[Any]:
    with new_client(server.uri) as connected:
        yield connected


@pytest.fixture
def projectors() -> Iterator[Projectors]:
    made = Projectors()
    yield made
    ended = [projector.stop(10) for projector in made.made]
    assert all(ended), "a projector did not stop"
    assert made.fatal == []
