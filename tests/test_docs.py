"""The links, pictures, files and layers that the pages name exist."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path

import pytest

from docs.generate.markdown import anchor
from tests.support.examples import for_each
from tests.test_tidy import FOLDERS, LAYERS, PACKAGE, RAFT_LAYERS, ROOT, SOURCES

PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")])
TOP = "|".join((*FOLDERS, "super_node", "bench", "deploy", "docs", "tests", r"\.ci"))
# Messages of released programs name these pages. The error text with redis.md is also in users' logs.
PRINTED_PAGES = """
benchmarks redis guides/audit guides/notifications operating/backup operating/clocks operating/containers
operating/membership operating/notifier operating/production operating/restore operating/superseded
operating/tls
"""
POINTERS = {ROOT / "docs/operating/superseded.md"}  # they only lead to their subject's new place
# Anything below a folder of the repository, and any source file in backticks. Not: /etc/…, machine-1/…
PATH = re.compile(rf"(?<![\w/.-])(?:{TOP})/[\w/.@-]*|(?<=`)\w[\w/]*\.(?:py|c)(?=`)")


def relative(page: Path) -> str:
    return page.relative_to(ROOT).as_posix()


def prose(page: Path) -> str:
    return re.sub(r"(?ms)^ *```.*?^ *```", "", page.read_text(encoding="utf-8"))


def links(page: Path) -> list[str]:
    """Those into the repository."""
    return [each for each in re.findall(r"\]\(([^)\s]+)\)", prose(page)) if "://" not in each]


@cache
def anchors(page: Path) -> set[str]:
    """As GitHub makes them of the headings."""
    headings = re.findall(r"(?m)^#+ (.*)", prose(page))
    return {anchor(heading) for heading in headings}


def leads_somewhere(page: Path, link: str) -> bool:
    name, _, fragment = link.partition("#")
    target = page.parent / name if name else page
    return target.exists() and (not fragment or fragment in anchors(target))


@for_each(PAGES, name=relative)
def test_links_lead_to_files_and_headings(page: Path) -> None:
    assert [link for link in links(page) if not leads_somewhere(page, link)] == []


# The changelog names files where they were at the time.
@for_each([p for p in PAGES if p.name != "CHANGELOG.md"], name=relative)
def test_named_files_are_there(page: Path) -> None:
    named = {each.rstrip(".") for each in PATH.findall(page.read_text(encoding="utf-8"))}
    literal = {each for each in named if each.islower()}  # capitals stand for any name: crashes-TARGET
    literal.discard(".ci/logs")  # exists after a failed run
    assert {each for each in literal if not (ROOT / each).exists() and not (PACKAGE / each).exists()} == set()


def test_a_link_leads_to_each_page_and_picture() -> None:
    linked = {(page.parent / link.partition("#")[0]).resolve() for page in PAGES for link in links(page)}
    assert {*ROOT.glob("docs/**/*.md"), *ROOT.glob("docs/**/*.png")} - linked == POINTERS


def test_the_index_lists_every_page() -> None:
    index = ROOT / "docs/README.md"
    listed = {index.parent / link for link in links(index)}
    assert set(ROOT.glob("docs/**/*.md")) - listed == {index, *POINTERS}


def test_the_pages_that_this_or_a_released_program_names_are_there() -> None:
    named = {f"docs/{name}.md" for name in PRINTED_PAGES.split()}
    for source in (*SOURCES, *PACKAGE.glob("**/*.html"), *ROOT.glob("deploy/**/*.*"), ROOT / "config.yaml"):
        named.update(re.findall(r"docs/[\w/-]+\.md", source.read_text(encoding="utf-8")))

    assert "docs/reference/configuration.md" in named  # from config.yaml
    assert {name for name in named if not (ROOT / name).exists()} == set()


@pytest.mark.parametrize(("heading", "layers"), [("## Packages", LAYERS), ("### Inside raft/", RAFT_LAYERS)])
def test_the_table_of_folders_has_the_layers_in_their_order(
    heading: str, layers: tuple[tuple[str, ...], ...]
) -> None:
    table = prose(ROOT / "docs/internals/architecture.md").split(heading)[1].split("\n#")[0]
    places = re.findall(r"`(.*?)`", " ".join(re.findall(r"(?m)^\| (`.*?) \|", table)))
    modules = [re.sub(r"/$|(/__init__)?\.py$", "", each).replace("/", ".") for each in places]
    height = {name: height for height, names in enumerate(layers) for name in names}
    assert sorted(modules) == sorted(height)
    assert modules == sorted(modules, key=lambda name: -height[name])


def test_the_example_of_the_fixture_is_a_test_that_runs() -> None:
    page = (ROOT / "docs/internals/testing.md").read_text(encoding="utf-8")
    (example,) = re.findall(r"(?s)```python\n(.*?)```", page)
    assert example in (ROOT / "tests/test_local_network.py").read_text(encoding="utf-8")
