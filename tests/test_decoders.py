"""Every target of the fuzzer, shortly and always with the same inputs. The long runs are `make fuzz`."""

from __future__ import annotations

import random
import tracemalloc
from importlib import import_module
from pathlib import Path

import pytest

from tests.proof.fuzz.registry import TARGETS
from tests.proof.fuzz.target import SLOWEST_S, Feed, FuzzFailure, Target, check
from tests.support.examples import examples

CRASHES = Path(__file__).resolve().parent / "proof/fuzz"
WITH_NODE = "client-port"
CASES = [
    *(pytest.param(target, id=name) for name, target in TARGETS.items() if name != WITH_NODE),
    pytest.param(TARGETS[WITH_NODE], id=WITH_NODE, marks=pytest.mark.process),
]


@pytest.mark.slow
@pytest.mark.parametrize("target", CASES)
def test_valid_inputs_old_finds_noise_and_mutations(target: Target) -> None:
    rng, seeds = random.Random(target.name), list(target.seeds())
    with target.around():
        for seed in seeds:
            target.execute_measured(seed)
        assert any(map(target.execute, seeds)), "the target tests nothing"
        for path in sorted((CRASHES / f"crashes-{target.name}").glob("*")):
            if path.suffix != ".txt":
                target.execute(path.read_bytes())
        for size in (0, 1, 2, 3, 8, 40, 1000, target.max_bytes):
            for noise in (bytes(size), b"\xff" * size, *(rng.randbytes(size) for _ in range(examples(4)))):
                target.execute(noise)
        for n in range(examples(target.suite_inputs)):
            (target.execute if n % 50 else target.execute_measured)(target.mutated(rng.choice(seeds), rng))


def test_a_target_tells_what_is_wrong() -> None:
    """The harness itself: other exceptions, failed checks, memory and time are bugs; typed errors are not."""

    def run(data: bytes) -> None:
        if data == b"typed":
            raise KeyError
        if data == b"other":
            raise IndexError
        if data == b"memory":
            bytearray(64 << 20)
        check(data != b"wrong", "wrong")

    target = Target("t", run, (KeyError,), list)
    assert target.execute(b"fine") and not target.execute(b"typed")
    with pytest.raises(IndexError):
        target.execute(b"other")
    for data in (b"wrong", b"memory"):
        with pytest.raises(FuzzFailure):
            target.execute_measured(data)
    feed = Feed(b"\x01\x00\x02abc")
    assert (feed.byte(), feed.piece(), feed.rest(), feed.byte(), feed.more) == (1, b"ab", b"c", 0, False)


def test_the_time_limit_excludes_the_cost_of_tracing(monkeypatch: pytest.MonkeyPatch) -> None:
    spent: list[float] = []
    monkeypatch.setattr("time.thread_time", lambda: sum(spent))

    def run(data: bytes) -> None:
        if data == b"slow" or tracemalloc.is_tracing():
            spent.append(SLOWEST_S)

    target = Target("t", run, (), list)
    assert target.execute_measured(b"quick")
    with pytest.raises(FuzzFailure, match="s for 4 bytes"):
        target.execute_measured(b"slow")


def test_the_memory_limit_excludes_an_import(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "large_module.py").write_text("bytearray(64 << 20)")
    monkeypatch.syspath_prepend(tmp_path)
    assert Target("t", lambda _: import_module("large_module"), (), list).execute_measured(b"small")


def test_the_memory_limit_includes_a_single_allocation() -> None:
    sizes = iter([64 << 20])
    with pytest.raises(FuzzFailure, match="bytes of memory"):
        Target("t", lambda _: bytearray(next(sizes, 0)), (), list).execute_measured(b"small")
