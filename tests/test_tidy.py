"""Rules about the source itself: the core is pure, imports run one way."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator
from functools import cache
from importlib.util import resolve_name
from pathlib import Path

import pytest

from tests.support.examples import for_each

ROOT = Path(__file__).resolve().parents[1]
PACKAGE = ROOT / "super_node"
FOLDERS = sorted(path.parent.name for path in PACKAGE.glob("*/__init__.py"))
MODULES = ("commands", "node")  # beside the folders
SOURCES = sorted(
    {*(path for name in FOLDERS for path in (PACKAGE / name).rglob("*.py"))} - {PACKAGE / "raft/setup.py"}
    | {PACKAGE / f"{name}.py" for name in MODULES}
)
CORE = sorted((PACKAGE / "raft" / "core").glob("*.py"))

CORE_MAY_IMPORT = frozenset(
    {
        *(
            "__future__",
            "bisect",
            "collections",
            "collections.abc",
            "dataclasses",
            "enum",
            "msgspec",
            "random",
        ),
        "typing",
    }
)


def name_of(path: Path) -> str:
    """The module's dotted name below super_node."""
    parts = path.relative_to(PACKAGE).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


@cache
def parse(path: Path) -> ast.Module:
    """Return the file's tree, in which the relative imports of raft/ are absolute."""
    tree = ast.parse(path.read_text(encoding="utf-8"), str(path))
    if path.is_relative_to(PACKAGE / "raft"):
        package = ".".join(path.relative_to(ROOT).parent.parts)
        for node in statements(tree):
            if isinstance(node, ast.ImportFrom) and node.level:
                node.module = resolve_name("." * node.level + (node.module or ""), package)
                node.level = 0
    return tree


def statements(tree: ast.AST) -> Iterator[ast.AST]:
    """Walk the tree without its expressions, which are most of it."""
    for node in ast.iter_child_nodes(tree):
        if not isinstance(node, ast.expr):
            yield node
            yield from statements(node)


def imports(tree: ast.AST, *, at_runtime: bool = False) -> Iterator[tuple[str, tuple[str, ...]]]:
    """(module, names) of each import, without "super_node."; at_runtime: not those under
    `if TYPE_CHECKING:` or in functions."""
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield alias.name.removeprefix("super_node."), ()
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, "imports are absolute"
            yield (node.module or "").removeprefix("super_node."), tuple(alias.name for alias in node.names)
        elif at_runtime and (
            isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
            or (isinstance(node, ast.If) and "TYPE_CHECKING" in ast.unparse(node.test))
        ):
            continue
        elif not isinstance(node, ast.expr):  # an expression holds no import
            yield from imports(node, at_runtime=at_runtime)


@pytest.mark.parametrize("path", CORE, ids=name_of)
def test_the_core_imports_nothing_that_is_not_pure(path: Path) -> None:
    for module, _ in imports(parse(path)):
        allowed = module in CORE_MAY_IMPORT or module == "raft.core" or module.startswith("raft.core.")
        assert allowed, f"{name_of(path)} imports {module}"


@pytest.mark.parametrize("path", CORE, ids=name_of)
def test_the_core_has_no_randomness_but_what_it_is_given(path: Path) -> None:
    """`random` may be imported for the type random.Random alone; it is never called."""
    tree = parse(path)
    for module, names in imports(tree):
        assert not (module == "random" and names), (
            "import random as a module, so that this test can see its uses"
        )
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id == "random":
            assert node.attr == "Random", f"random.{node.attr} in {name_of(path)}"
        if isinstance(node, ast.Call):
            called = ast.unparse(node.func)
            assert called != "random.Random", f"{name_of(path)} makes its own generator"
            assert called not in {"open", "print", "input", "id", "hash"}, f"{name_of(path)} calls {called}()"


@cache
def import_graph() -> dict[str, set[str]]:
    """Which of our modules imports which, when it is loaded."""
    modules = {name_of(path): path for path in SOURCES}
    graph: dict[str, set[str]] = {}
    for name, path in modules.items():
        wanted = graph.setdefault(name, set())
        for module, names in imports(parse(path), at_runtime=True):
            submodules = {f"{module}.{n}" for n in names} & modules.keys()
            wanted |= submodules
            # `from raft.core import reads` needs the package too, but a package without code cannot circle.
            if module in modules and (not submodules or modules[module].stat().st_size):
                wanted.add(module)
        wanted.discard(name)
    return graph


@pytest.mark.slow
def test_no_module_imports_itself_through_others() -> None:
    graph = import_graph()
    done: set[str] = set()

    def visit(name: str, way: tuple[str, ...]) -> None:
        assert name not in way, "import circle: " + " -> ".join((*way[way.index(name) :], name))
        if name not in done:
            for other in sorted(graph[name]):
                visit(other, (*way, name))
            done.add(name)

    for name in graph:
        visit(name, ())
    assert "raft.core.core" in done


# Each layer imports only what is in the lines above its own.
LAYERS = (
    ("raft",),
    ("runtime",),
    ("commands", "settings"),
    ("security", "tables"),
    ("status",),
    ("ledger",),
    ("machine", "database", "checks", "pay"),
    ("clients", "ledger_client"),
    ("operations",),
    ("web",),
    ("fleet",),
    ("server",),
    ("node", "remote"),
    ("follower", "notify", "restore"),
    ("cli",),
    ("demo",),
)
# The same inside raft/.
RAFT_LAYERS = (
    ("raft.system", "raft.text", "raft.version"),
    ("raft.settings",),
    ("raft.security",),
    ("raft.core", "raft.state_machine", "raft.status"),
    ("raft.storage", "raft.peers"),
    ("raft.application",),
    ("raft.worker",),
    ("raft.life_cycle", "raft.values"),
    ("raft.calls",),
    ("raft.machine", "raft.client"),
    ("raft.client_service",),
    ("raft.adapter",),
    ("raft.node", "raft.backup"),
    ("raft.metrics",),
    ("raft.cli",),
    ("raft",),
)


def part_of(module: str) -> str:
    """Return the folder or file that LAYERS names."""
    return module.partition(".")[0]


def raft_part_of(module: str) -> str:
    """Return the folder or file that RAFT_LAYERS names."""
    return ".".join(module.split(".")[:2])


def all_imports() -> list[tuple[str, str]]:
    """Return each importing module with each module that it imports, also inside functions."""
    return [(name_of(path), module) for path in SOURCES for module, _ in imports(parse(path))]


@pytest.mark.slow
def test_imports_run_one_way() -> None:
    layer = {name: height for height, names in enumerate(LAYERS) for name in names}
    upward = []
    for importer, module in all_imports():
        own = part_of(importer)
        other = part_of(module)
        if other != own and other in layer and layer[other] >= layer[own]:
            upward.append((importer, module))
    assert upward == []


def test_imports_run_one_way_inside_the_raft() -> None:
    layer = {name: height for height, names in enumerate(RAFT_LAYERS) for name in names}
    for importer, module in all_imports():
        if part_of(importer) == "raft" and module.startswith("raft."):
            own = raft_part_of(importer)
            other = raft_part_of(module)
            assert other == own or layer[other] < layer[own], f"{importer} imports {module}"


def test_the_raft_imports_nothing_by_the_products_name() -> None:
    """The same files are also the packages `raft` and `super_raft`."""
    for path in sources_in("raft"):
        assert not re.search(r"(?m)^\s*(from|import) super_node", path.read_text(encoding="utf-8")), path


def test_the_raft_leaves_the_interpreter_alone() -> None:
    """Only the modules for a process that exists for its node may fork, or use the garbage collector."""
    texts = {name_of(path): path.read_text(encoding="utf-8") for path in sources_in("raft")}
    assert not [name for name, text in texts.items() if re.search(r"PyDLL|pythonapi", text)]
    users = {name for name, text in texts.items() if re.search(r"(import|from) gc\b|os\.fork\(", text)}
    assert users == {"raft.system.collector", "raft.worker.child"}


def test_a_running_product_uses_the_raft_only_through_its_interface() -> None:
    """restore/ and the commands also read a stopped node's files, with the Raft's functions for them."""
    parts = ("raft.worker", "raft.peers.network", "raft.core.core", "raft.core.state")
    reaching = {
        (importer, module)
        for importer, module in all_imports()
        if part_of(importer) not in ("raft", "restore") and module.startswith(parts)
    }
    allowed = {"raft.worker.access", "raft.worker.clock"}  # the clock is a Protocol and a constant
    assert {module for _, module in reaching} == allowed, reaching


def loaded_by(module: str) -> set[str]:
    """Return all modules that a new process has after importing this one, ours without "super_node."."""
    program = f"import sys, {module}; print(*sys.modules)"
    output = subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True)
    return {name.removeprefix("super_node.") for name in output.split()}


def with_their_support(paths: Iterable[Path]) -> set[Path]:
    """Return these files and all files of tests/ that they import, directly or not, even in a function."""
    reached = set()
    waiting = list(paths)
    while waiting:
        path = waiting.pop()
        if path in reached or not path.is_file():
            continue
        reached.add(path)
        for module, names in imports(parse(path)):
            if module.startswith("tests"):
                base = ROOT / module.replace(".", "/")
                waiting += [base.with_suffix(".py"), *(base / f"{name}.py" for name in names)]
    return reached


# This also matches the target of a patch, and a program that a test starts.
NAMES_THE_PRODUCT = re.compile(r"\bsuper_node\b(?!\.raft\b)")


@pytest.mark.slow
def test_the_tests_of_the_raft_use_nothing_of_the_product() -> None:
    paths = sorted(with_their_support((ROOT / "tests/raft").rglob("*.py")))
    mentions = []
    for path in paths:
        lines = path.read_text(encoding="utf-8").splitlines()
        mentions += [f"{path.relative_to(ROOT)}: {line}" for line in lines if NAMES_THE_PRODUCT.search(line)]
    assert mentions == []

    modules = [".".join(path.relative_to(ROOT).with_suffix("").parts) for path in paths]
    loaded = loaded_by(", ".join(["tests.conftest", *modules]))
    assert "raft.node" in loaded
    assert {part_of(name) for name in loaded} & {*FOLDERS, "commands", "bench", "docs"} == {"raft"}
    assert not loaded & {"flask", "pymongo"}


PROCESS_STATE = {
    *("os.environ", "os.environb", "os.getenv", "os.path.expandvars"),
    *("sys.argv", "sys.exit", "sys.stdin", "sys.stdout", "sys.stderr"),
}
LAST_NAMES = {name.rpartition(".")[2] for name in PROCESS_STATE}


def sources_in(*folders: str) -> list[Path]:
    return sorted(path for folder in folders for path in (PACKAGE / folder).rglob("*.py"))


@for_each(sources_in("operations", "pay", "restore"), name=name_of)
def test_an_operation_uses_neither_the_terminal_nor_the_environment(path: Path) -> None:
    tree = parse(path)
    used = set()
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and node.attr in LAST_NAMES:
            used.add(ast.unparse(node))
        elif isinstance(node, ast.Call) and isinstance(node.func, ast.Name):
            used.add(node.func.id)
    for module, names in imports(tree):
        used |= {module.partition(".")[0], *(f"{module}.{name}" for name in names)}
    assert used & {"argparse", "rich", "print", "input", *PROCESS_STATE} == set()


def test_pay_never_asks_the_cluster() -> None:
    for path in sources_in("pay"):
        assert "runtime.asking" not in import_graph()[name_of(path)], name_of(path)


def test_a_result_flows_from_measurement_to_points_to_money() -> None:
    """An interval stores the policy, because that has the interval's length."""
    graph = import_graph()
    for path in sources_in("ledger/measurement"):
        later = {name for name in graph[name_of(path)] if name.startswith(("ledger.points", "ledger.money"))}
        assert later <= {"ledger.points.policy"}, name_of(path)
    assert not [name for name in graph["ledger.points.scoring"] if name.startswith("ledger.money")]


def test_the_interfaces_only_render_a_payouts_concerns() -> None:
    deciding = {"Concern", "warning", "double_payments", "undone_payouts", "overdrawn", "all_open_requests"}
    graph = import_graph()
    for path in (each for each in SOURCES if part_of(name_of(each)) in ("cli", "web")):
        imported = graph[name_of(path)]
        assert not [each for each in imported if each.startswith("operations.payouts.concerns.")], path
        if any(each.startswith("operations.payouts") for each in imported):
            calls = (ast.unparse(node.func) for node in ast.walk(parse(path)) if isinstance(node, ast.Call))
            assert not deciding & {each.rpartition(".")[2] for each in calls if each != "logger.warning"}, (
                path
            )


def compiled_sources() -> list[Path]:
    """Return the modules that the two setup.py files compile with mypyc."""
    paths = []
    for setup, folder in ((ROOT / "setup.py", PACKAGE), (ROOT / "raft/setup.py", PACKAGE / "raft")):
        listed = setup.read_text(encoding="utf-8").partition("COMPILED = (")[2].partition("# fmt: skip")[0]
        paths += [folder / name for name in re.findall(r'"([\w/]+\.py)"', listed)]
    return paths


def test_a_compiled_function_does_not_reuse_the_name_of_a_compiled_exception() -> None:
    """mypyc gives the name the class of its first handler, so a later handler would raise TypeError."""
    nodes = [node for path in compiled_sources() for node in statements(parse(path))]
    compiled_classes = {node.name for node in nodes if isinstance(node, ast.ClassDef)}
    assert "UnreadableError" in compiled_classes

    for function in (node for node in nodes if isinstance(node, ast.FunctionDef)):
        first_classes: dict[str, str] = {}
        for handler in statements(function):
            if isinstance(handler, ast.ExceptHandler) and handler.name and handler.type:
                caught = ast.unparse(handler.type)
                first = first_classes.setdefault(handler.name, caught)
                assert first == caught or first not in compiled_classes, function.name


def initial_values(cls: ast.ClassDef) -> dict[str, ast.expr]:
    """Return what the class' __init__ assigns, by the target's text."""
    values = {}
    for method in cls.body:
        if isinstance(method, ast.FunctionDef) and method.name == "__init__":
            for node in statements(method):
                if isinstance(node, ast.Assign):
                    values[ast.unparse(node.targets[0])] = node.value
                elif isinstance(node, ast.AnnAssign) and node.value:
                    values[ast.unparse(node.target)] = node.value
    return values


def test_a_compiled_constructor_replaces_no_object_of_an_open_base_class() -> None:
    """If the base class allows interpreted subclasses, mypyc never frees the replaced object."""
    nodes = [node for path in compiled_sources() for node in statements(parse(path))]
    classes = [node for node in nodes if isinstance(node, ast.ClassDef)]
    bases = {cls.name: cls for cls in classes if "mypyc_attr" in str([*map(ast.unparse, cls.decorator_list)])}
    assert "Application" in bases

    for cls in classes:
        for name in bases.keys() & map(ast.unparse, cls.bases):
            for target, value in initial_values(bases[name]).items():
                is_new = isinstance(value, ast.Call | ast.BoolOp | ast.IfExp | ast.List | ast.Dict)
                is_new &= not ast.unparse(value).startswith("len(")
                assert not (is_new and target in initial_values(cls)), f"{cls.name}: {target}"


def test_every_module_and_public_class_says_what_it_is_for() -> None:
    for path in SOURCES:
        tree = parse(path)
        assert not tree.body or ast.get_docstring(tree), f"{name_of(path)} has no docstring"
        for node in tree.body:
            if isinstance(node, ast.ClassDef) and not node.name.startswith("_"):
                assert ast.get_docstring(node), f"{name_of(path)}.{node.name} has no docstring"


def test_the_program_imports_its_modules_by_their_one_name() -> None:
    """In a checkout `from raft import …` would work too, but not in every installation."""
    for path in SOURCES:
        for node in statements(parse(path)):
            imported = [alias.name for alias in node.names] if isinstance(node, ast.Import) else []
            imported += [str(node.module)] if isinstance(node, ast.ImportFrom) else []
            assert not {each.split(".")[0] for each in imported} & {*FOLDERS, "commands"}, name_of(path)


@pytest.mark.slow
def test_messages_name_the_program_as_it_was_typed() -> None:
    for path in SOURCES:
        if "super_node.py" not in path.read_text(encoding="utf-8"):
            continue
        name, tree = name_of(path), parse(path)
        docstrings = {node.value for node in ast.walk(tree) if isinstance(node, ast.Expr)}
        texts = [node for node in ast.walk(tree) if isinstance(node, ast.Constant) and node not in docstrings]
        assert not [text.value for text in texts if "super_node.py " in str(text.value)], (
            f"{name}: use PROGRAM"
        )
