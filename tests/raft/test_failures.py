"""An error keeps its class on the way from the leader to the node that has forwarded the request."""

from __future__ import annotations

import pytest

from super_node.raft.application import failures
from super_node.raft.application.failures import (
    Busy,
    Indeterminate,
    SessionRefused,
    Unavailable,
    decode_error,
)
from super_node.raft.application.replies import Error


@pytest.mark.parametrize(
    ("text", "error_class"),
    [
        ("CLUSTERDOWN a reason of another release", Unavailable),
        ("BUSY a reason", Busy),
        ("INDETERMINATE a reason", Indeterminate),
        ("SESSION ERR a reason", SessionRefused),
        ("ERR BUSY", Error),
        ("BUSYKEY a longer first word", Error),
        ("", Error),
    ],
)
def test_the_first_word_selects_the_class(text: str, error_class: type[Error]) -> None:
    error = decode_error(text)
    assert (type(error), str(error)) == (error_class, text)


def test_each_error_of_the_library_decodes_to_its_own_class() -> None:
    errors = [value for value in vars(failures).values() if isinstance(value, Error)]
    assert errors
    for error in errors:
        assert type(decode_error(str(error))) is type(error), error
