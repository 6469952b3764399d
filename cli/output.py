"""What a command prints: the same rows as a table for people, or as JSON or YAML for programs."""

import contextlib
import functools
import io
import json
import re
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import click

from quorumlog.cli.seconds import Seconds

if TYPE_CHECKING:
    from rich.table import Table

FOLDED_ROWS_MAX = 2_000  # a longer table is not fitted to the terminal, which would take minutes
PIPE_WIDTH = 10_000
CONTROLS = re.compile(r"[\x00-\x1f\x7f-\x9f]")
CONTROLS_IN_JSON = re.compile(r"[\x7f-\x9f]")  # json escapes the others

output_option = click.option(
    "--output", type=click.Choice(["table", "json", "yaml"]), default="table", show_default=True, help="Format of the output."
)


class Screen(io.StringIO):
    """A text buffer that claims to be a terminal, so that a command's output is collected with its terminal formatting."""

    def isatty(self) -> bool:
        return True


def watch_option(command: Callable[..., None]) -> Callable[..., None]:
    """Add the option --watch to a command, which repeats the command at an interval until Ctrl-C.

    The command must return rather than exit, also after it has printed a problem.
    """

    @functools.wraps(command)
    def watched(*, watch_s: float | None, **others: Any) -> None:
        if watch_s is None:
            command(**others)
            return
        with contextlib.suppress(KeyboardInterrupt):
            while True:
                _print_again(lambda: command(**others))
                time.sleep(watch_s)

    option = click.option(
        "--watch",
        "watch_s",
        type=Seconds(min=0.1),
        help="Print the result again at this interval, until Ctrl-C.",
    )
    return option(watched)


def _print_again(command: Callable[[], None]) -> None:
    """Run one round of a watched command. On a terminal, its output replaces that of the last round.

    Errors are printed and not raised, because the next round may succeed.
    """
    from quorumlog.admin import AdminError  # not needed by --help

    screen = Screen() if sys.stdout.isatty() else None
    outer = click.get_current_context(silent=True)
    round_context = click.Context(outer.command, outer) if outer else contextlib.nullcontext()  # it closes the client of this run
    with contextlib.redirect_stdout(screen) if screen else contextlib.nullcontext(), round_context:
        try:
            command()
        except click.ClickException as error:
            click.echo(f"Error: {error.format_message()}")
        except AdminError as error:
            click.echo(f"Error: {printable(str(error))}")
    if screen:
        click.clear()
        click.echo(screen.getvalue(), nl=False)


def print_data(output: str, value: object) -> None:
    """Print a value as the whole output of a command: as YAML if `output` is "yaml", and otherwise as JSON."""
    click.echo(yaml_text(value) if output == "yaml" else json_text(value, indent=2))


def print_result(output: str, value: object, *lines: str) -> None:
    """Print a command's result: `lines` if the output format is "table", and otherwise `value` as JSON or YAML."""
    if output == "table":
        say(*lines)
    else:
        print_data(output, value)


def print_item(output: str, value: object) -> None:
    """Print one value of a stream of results, as a line of JSON or as a YAML document."""
    click.echo(f"---\n{yaml_text(value)}" if output == "yaml" else json_text(value))


def yaml_text(value: object) -> str:
    """Serialize a value as YAML with the same data as its JSON form.

    Control characters are escaped; there is no final newline.
    """
    import yaml

    data = json.loads(json.dumps(value))
    text = yaml.safe_dump(data, allow_unicode=True, sort_keys=False, width=PIPE_WIDTH)
    return text.removesuffix("\n").removesuffix("\n...")  # the end of a document that is a single value


def json_text(value: object, indent: int | None = None) -> str:
    """Serialize a value as JSON with all control characters escaped, so that it is safe to print on a terminal."""
    text = json.dumps(value, indent=indent, ensure_ascii=False)
    return CONTROLS_IN_JSON.sub(lambda control: f"\\u{ord(control[0]):04x}", text)


def say(*lines: str) -> None:
    """Print lines on the standard output, with control characters escaped, because they may contain text from the cluster."""
    for line in lines:
        click.echo(printable(line))


def printable(text: str) -> str:
    """Escape the control characters in untrusted text, so that a terminal does not interpret them."""
    return CONTROLS.sub(lambda control: repr(control[0])[1:-1], text)


def print_rows(rows: Sequence[Mapping[str, Any]], output: str, columns: Sequence[str], *, data: object = None) -> None:
    """Print rows as a table of the named columns, or as JSON or YAML.

    JSON and YAML contain `data` if it is given, and otherwise the rows with all their fields.
    """
    if output != "table":
        print_data(output, list(rows) if data is None else data)
        return
    is_terminal = sys.stdout.isatty()
    lines = plain_table(rows, columns)
    is_unicode = (sys.stdout.encoding or "utf-8").lower().startswith("utf")
    if lines and is_unicode and (len(lines[0]) <= _width() or len(rows) > FOLDED_ROWS_MAX):
        click.echo("\n".join([click.style(lines[0], bold=True) if is_terminal else lines[0], *lines[1:]]))
        return
    from rich.console import Console  # it takes longer to import than most commands take to run

    Console(highlight=False, markup=False, emoji=False, width=None if is_terminal else PIPE_WIDTH).print(table_of(rows, columns))


def print_row(row: Mapping[str, Any], output: str, columns: Sequence[str]) -> None:
    """Print a single row as a table, or as one JSON or YAML object that is not wrapped in a list."""
    print_rows([row], output, columns, data=row)


def plain_table(rows: Sequence[Mapping[str, Any]], columns: Sequence[str]) -> list[str] | None:
    """Format rows as the lines of a table, like `table_of` at unlimited width, but without importing rich.

    Return None unless all text is ASCII, because other characters have other widths.
    """
    cells = [[column.replace("_", " ") for column in columns], *([_cell(row[column]) for column in columns] for row in rows)]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    head, *lines = ("   ".join(map(str.ljust, line, widths, strict=True)) for line in cells)
    return [head, "─" * len(head), *lines] if all(map(str.isascii, [head, *lines])) else None


def _width() -> int:
    """Return the width available for output: the terminal's columns, or PIPE_WIDTH for a pipe, where lines are not wrapped."""
    if not sys.stdout.isatty():
        return PIPE_WIDTH
    import shutil

    return shutil.get_terminal_size().columns


def table_of(rows: Sequence[Mapping[str, Any]], columns: Sequence[str]) -> "Table":
    """Build a rich `Table` from the named columns of the rows."""
    from rich import box
    from rich.table import Table

    table = Table(box=box.SIMPLE_HEAD, show_edge=False, pad_edge=False)
    for column in columns:
        table.add_column(column.replace("_", " "), overflow="fold")
    for row in rows:
        table.add_row(*(_cell(row[column]) for column in columns))
    return table


def _cell(value: object) -> str:
    return printable(_text(value))


def _text(value: object) -> str:
    """Format a value for a table cell: None as "-", a list with commas, and a dictionary as KEY=VALUE pairs."""
    match value:
        case None:
            return "-"
        case list() | tuple():
            return ",".join(str(item) for item in value)
        case dict():
            return " ".join(f"{key}={item}" for key, item in value.items())
        case _:
            return str(value)
