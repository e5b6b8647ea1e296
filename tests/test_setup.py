"""What an installation is made of."""

from __future__ import annotations

import re
import sys
import tomllib
from importlib.metadata import requires

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from setup import COMPILED
from tests.test_tidy import PACKAGE, ROOT, SOURCES

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
LIBRARY = tomllib.loads((ROOT / "raft/pyproject.toml").read_text())


def test_what_is_compiled_is_there_and_defines_no_struct() -> None:
    definition = re.compile(r"class \w+\([^)]*\bStruct\b")
    assert [name for name in COMPILED if definition.search((PACKAGE / name).read_text())] == []


def test_the_top_level_has_only_the_documented_code() -> None:
    folders = {path.parent.name for path in ROOT.glob("*/__init__.py")}
    assert folders == {"raft", "database", "super_node", "tests", "bench", "docs"}
    assert {path.name for path in ROOT.glob("*.py")} == {"super_node.py", "setup.py"}


def test_every_folder_with_modules_is_a_package() -> None:
    """setuptools would leave any other folder out of the wheel."""
    assert {path.parent for path in SOURCES if not path.with_name("__init__.py").exists()} == set()


def test_the_build_uses_the_locked_versions() -> None:
    locked = (ROOT / "requirements.lock").read_text().splitlines()
    assert set(PROJECT["build-system"]["requires"]) <= set(locked)


def test_the_library_has_the_products_build_tools_and_version_ranges() -> None:
    assert LIBRARY["build-system"] == PROJECT["build-system"]
    assert LIBRARY["project"]["requires-python"] == PROJECT["project"]["requires-python"]

    lines = (ROOT / "requirements.txt").read_text().splitlines()
    assert set(LIBRARY["project"]["dependencies"]) <= {line.partition("#")[0].strip() for line in lines}


def test_no_name_in_the_library_hides_a_standard_module() -> None:
    """raft/ is on sys.path for a tool that is started there, as in `python -m build`."""
    assert {path.stem for path in (ROOT / "raft").iterdir()} & sys.stdlib_module_names == set()


def applicable(lines: list[str]) -> set[str]:
    """Return the names of the requirements that apply to this Python, without those of extras."""
    names = set()
    for line in lines:
        text = line.partition("#")[0].strip()
        if not text or text.startswith("-r "):
            continue
        requirement = Requirement(text)
        if requirement.marker is None or requirement.marker.evaluate({"extra": ""}):
            names.add(canonicalize_name(requirement.name))
    return names


def test_every_package_that_make_installs_is_locked() -> None:
    """pip would install the newest version of a package that the lock lacks."""
    locked = applicable((ROOT / "requirements.lock").read_text().splitlines())
    needed = set()
    for folder in (ROOT, ROOT / "tests"):
        needed |= applicable((folder / "requirements.txt").read_text().splitlines())
    for name in locked:
        needed |= applicable(requires(name) or [])
    assert needed - locked == set()
