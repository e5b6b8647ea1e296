"""Every mutant of the catalogue still fits the code; `make mutants` shows that the tests notice each."""

from __future__ import annotations

import ast

from tests.proof.model.scopes import SCOPES
from tests.proof.mutants.catalogue import ABSENT, BUGS
from tests.proof.mutants.run import MUTANTS, ROOT, fits


def test_every_mutant_fits_its_file() -> None:
    unfit = [f"{mutant.file}: {mutant.why}" for mutant in MUTANTS if not fits(mutant)]
    assert not unfit, "\n".join(unfit)


def test_every_mutant_is_valid_python() -> None:
    """Any test would catch a syntax error, so such a mutant would show nothing."""
    for mutant in MUTANTS:
        source = (ROOT / "super_node" / mutant.file).read_text(encoding="utf-8")
        ast.parse(source.replace(mutant.old, mutant.new), mutant.why)


def test_every_bug_is_put_back_or_cannot_exist() -> None:
    assert {mutant.bug for mutant in MUTANTS} - {0} | ABSENT.keys() == BUGS.keys()


def test_every_scope_that_a_mutant_names_is_there() -> None:
    assert {mutant.scope for mutant in MUTANTS} - {""} <= SCOPES.keys()
