"""Generates the reference of the commands from their help texts."""

from collections import Counter
from collections.abc import Iterator

import click

from quorumlog.cli.main import quorumlog
from quorumlog.node.__main__ import USERS_NAMES
from quorumlog.node.__main__ import main as node_program

HELP_WIDTH = 120
COMMON_FROM = 40  # an option that so many commands have is described only once

HEAD = """# Commands

<!-- `python -m tools.site.reference` generates this page. Do not edit it. -->

`quorumlog COMMAND --help` prints the same texts. A command exits with status 1 if it fails, and with 2 if it is used wrongly.
"""

Option = tuple[str, str]  # its flags, and its help


def page() -> str:
    root = click.Context(quorumlog, info_name="quorumlog", terminal_width=HELP_WIDTH)
    contexts = list(_commands_below(root))
    uses = Counter(option for context in contexts for option in _options(context))
    common = [option for option, count in uses.items() if count >= COMMON_FROM]
    formatter = root.make_formatter()
    formatter.write_dl(common)

    lines = [HEAD, "| Command | Purpose |\n|---|---|"]
    for context in contexts:
        if context.parent is root:
            lines.append(f"| [{context.info_name}](#{context.info_name}) | {context.command.get_short_help_str(200)} |")
    lines.append(f"\n## Common options\n\n```text\n{formatter.getvalue()}```\n")
    for context in contexts:
        words = context.command_path.split()
        lines.append(f"{'#' * len(words)} {' '.join(words[1:])}\n\n```text\n{_help_text(context, common)}```\n")
    return "\n".join(lines)


def _commands_below(parent: click.Context) -> Iterator[click.Context]:
    """Yield a context for each visible subcommand, followed by those of its own subcommands."""
    if not isinstance(parent.command, click.Group):
        return
    names_in_node = {name: own_name for own_name, name in USERS_NAMES.items()} if parent.parent is None else {}
    for name in parent.command.list_commands(parent):
        if name in names_in_node:
            command = node_program.get_command(parent, names_in_node[name])
        else:
            command = parent.command.get_command(parent, name)
        assert command is not None, name
        if not command.hidden:
            context = click.Context(command, info_name=name, parent=parent)
            yield context
            yield from _commands_below(context)


def _options(context: click.Context) -> list[Option]:
    records = (parameter.get_help_record(context) for parameter in context.command.params)
    return [record for record in records if record is not None]


def _help_text(context: click.Context, common: list[Option]) -> str:
    formatter = context.make_formatter()
    context.command.format_usage(context, formatter)
    context.command.format_help_text(context, formatter)
    options = _options(context)
    if own := [option for option in options if option not in common]:
        with formatter.section("Options"):
            formatter.write_dl(own)
    if flags := [option[0].split()[0].rstrip(",") for option in options if option in common]:
        formatter.write(f"\nCommon options: {', '.join(flags)}\n")
    context.command.format_epilog(context, formatter)
    return formatter.getvalue()
