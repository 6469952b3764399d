"""Progress bars and notices of commands. Both go to the standard error."""

import contextlib
import sys
from collections.abc import Iterator

import click

from quorumlog.admin.observer import Advance, Observer
from quorumlog.cli.output import printable


def notify(text: str) -> None:
    """Print a notice or a warning on stderr, with control characters escaped."""
    click.echo(printable(text), err=True)


@contextlib.contextmanager
def progress(title: str, total: int | None, *, in_bytes: bool = False) -> Iterator[Advance]:
    """Show a progress bar during the block, and yield a function that advances it. Without a terminal or a total, show none."""
    if total is None or not sys.stderr.isatty():
        yield lambda _count: None
        return
    from rich.console import Console
    from rich.progress import BarColumn, DownloadColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

    amount = DownloadColumn() if in_bytes else MofNCompleteColumn()
    columns = (TextColumn("{task.description}", markup=False), BarColumn(), amount, TimeRemainingColumn())
    with Progress(*columns, console=Console(stderr=True), transient=True, redirect_stdout=sys.stdout.isatty()) as bar:
        task = bar.add_task(printable(title), total=total)
        yield lambda count: bar.advance(task, count)


TERMINAL = Observer(notify, progress)
