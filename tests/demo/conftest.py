"""The MongoDB servers of the database tests."""

from tests.database.conftest import own_server  # noqa: F401 - fixture
