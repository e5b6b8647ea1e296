"""Output that the commands share: JSON, tables, a progress bar, and error messages."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from types import FrameType
from typing import TYPE_CHECKING, Any

import msgspec

from super_node.cli.streams import json_for
from super_node.runtime.formatting import printable
from super_node.runtime.program import PROGRAM
from super_node.runtime.progress import Advance, Stage

# The functions import rich themselves: it loads slowly, and JSON and most tables can do without.
if TYPE_CHECKING:
    from rich.console import Console, Group

StyledLines = Sequence[tuple[str, str]]  # texts, each with one of rich's styles

_PIPE_WIDTH = 160
_WIDEST_COLUMN = 40  # a longer cell shifts the rest of its own line only


def print_json(value: Any) -> None:
    """Prints the value as one line of JSON, at once also into a pipe."""
    sys.stdout.write(json_for(sys.stdout, msgspec.json.encode(value).decode()) + "\n")
    sys.stdout.flush()


def is_interactive() -> bool:
    """Return whether a person can see a question and answer it."""
    return bool(sys.stdin and sys.stdin.isatty() and sys.stdout.isatty())


def ask_yes_or_no(question: str) -> bool:
    """Return whether the answer is yes. The default is no. Raises EOFError."""
    return input(f"{question} [y/N] ").strip().lower() in ("y", "yes")


def console() -> Console:
    """Return the console for styled text. In a file or a pipe, it wraps only very long lines."""
    from rich.console import Console

    return Console(width=None if sys.stdout.isatty() else _PIPE_WIDTH, highlight=False, emoji=False)


def line_width() -> int:
    """Return the number of columns that a line may use."""
    return console().width if sys.stdout.isatty() else _PIPE_WIDTH


def styled(lines: StyledLines) -> Group:
    """Return the lines as rich prints them."""
    from rich.console import Group
    from rich.text import Text

    return Group(*(Text(text, style) for text, style in lines))


def print_styled(lines: StyledLines) -> None:
    """Print the lines with their styles on a terminal, and as plain text elsewhere."""
    if sys.stdout.isatty() or os.environ.keys() & {"FORCE_COLOR", "TTY_COMPATIBLE"}:
        console().print(styled(lines))
    else:
        sys.stdout.writelines(f"{printable(line)}\n" for text, _ in lines for line in text.split("\n"))


def table_lines(
    head: Sequence[str], rows: Iterable[Sequence[str | int]], right: Collection[str] = ()
) -> list[str]:
    """Return the head and one line for each row, in aligned columns of plain text.

    Columns without content are left out, and those named in `right` are right-aligned. No cell is cut or
    folded, so a table can be wider than the terminal."""
    columns, total_width = [], 0
    for name, *cells in zip(head, *rows, strict=True):
        texts = [printable(each) if isinstance(each, str) else f"{each:,}" for each in (name, *cells)]
        if any(texts[1:]):
            widths = [len(each) if each.isascii() else _width(each) for each in texts]
            widest = min(max(widths), _WIDEST_COLUMN)
            pads = zip(texts, (" " * (widest - width) for width in widths), strict=True)
            columns.append([pad + text if name in right else text + pad for text, pad in pads])
            total_width += widest
    is_tight = sys.stdout.isatty() and total_width + 2 * (len(columns) - 1) > line_width()
    gap = " " if is_tight else "  "
    return [gap.join(line).rstrip() for line in zip(*columns, strict=True)]


def _width(text: str) -> int:
    if text.replace("–", "-").isascii():  # tables use this dash for ranges and empty cells
        return len(text)
    from rich.cells import cell_len

    return cell_len(text)


def print_table(
    head: Sequence[str],
    rows: Iterable[Sequence[str | int]],
    right: Collection[str] = (),
    *,
    title: str = "",
    caption: str = "",
) -> None:
    """Print `table_lines` between a title and a caption."""
    lines = (printable(title), *table_lines(head, rows, right), printable(caption))
    sys.stdout.writelines(f"{line}\n" for line in lines if line)


def failed(command: str, error: object) -> int:
    """Says in one line on standard error why the command failed; returns its exit code."""
    print(f"{PROGRAM}: {command}: {error}", file=sys.stderr)
    return 1


@contextlib.contextmanager
def progress_bar() -> Iterator[tuple[Stage, Advance]]:
    """A bar that is gone at the end: stage() begins it anew, advance() moves it."""
    from rich.console import Console
    from rich.progress import BarColumn, Progress, TaskProgressColumn, TextColumn, TimeRemainingColumn

    label = TextColumn("{task.description}", markup=False)
    columns = (label, BarColumn(), TaskProgressColumn(), TimeRemainingColumn())
    errors = Console(stderr=True)  # where nobody watches, rich would leave an empty line
    with Progress(*columns, console=errors, transient=True, disable=not errors.is_terminal) as progress:
        task = progress.add_task("", total=None)

        def stage(what: str, total: int | None) -> None:
            progress.reset(task, description=printable(what), total=total)

        yield stage, lambda more: progress.advance(task, more)


@contextlib.contextmanager
def step_bar() -> Iterator[Callable[[str, int, int], None]]:
    """A progress bar for an operation, which reports its step, the units done, and their total or 0."""
    with progress_bar() as (stage, advance):
        shown, shown_done = ("", 0), 0

        def progress(step: str, done: int, total: int) -> None:
            nonlocal shown, shown_done
            if (step, total) != shown:
                stage(step, total or None)
                shown, shown_done = (step, total), 0
            advance(done - shown_done)
            shown_done = done

        yield progress


def tell_step(what: str) -> None:
    """A line on standard error for a step that is done."""
    print(f"✓ {what}", file=sys.stderr, flush=True)


@contextlib.contextmanager
def ended_by_sigterm() -> Iterator[None]:
    """SIGTERM as Ctrl-C (KeyboardInterrupt), so that what is half done is removed. Main thread only."""

    def interrupt(_number: int, _frame: FrameType | None) -> None:
        raise KeyboardInterrupt

    before = signal.signal(signal.SIGTERM, interrupt)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)
