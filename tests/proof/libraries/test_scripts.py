"""The nodes know every script that the newest libraries send."""

from __future__ import annotations

import pytest

from tests.proof.libraries.tap import sha1
from tests.support.cluster import Cluster


@pytest.mark.timeout(300)
def test_no_library_has_changed_a_script(scripts: dict[str, list[str]], cluster: Cluster) -> None:
    assert scripts
    unknown = [
        f"{library} sends the script {sha1(script)}, which machine/script_table.py lacks:\n{script}"
        for library, sent in scripts.items()
        for script in sent
        if cluster.client(1).script_exists(sha1(script)) != [True]
    ]
    if unknown:
        pytest.fail("\n".join(unknown), pytrace=False)
