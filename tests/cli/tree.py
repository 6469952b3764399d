"""Helpers that find the commands of the CLI."""

from collections.abc import Iterator

import click

from quorumlog.cli.main import quorumlog


def commands(group: click.Group = quorumlog, *path: str) -> Iterator[tuple[str, click.Command]]:
    """Yield the full name and the click command of each leaf command that the help lists."""
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        assert command is not None
        yield from commands(command, *path, name) if isinstance(command, click.Group) else [(" ".join((*path, name)), command)]


def resolved(words: str) -> click.Command:
    command: click.Command | None = quorumlog
    rest = words.split()
    while isinstance(command, click.Group) and rest:
        _, command, rest = command.resolve_command(click.Context(command), rest)
    assert command is not None
    return command
