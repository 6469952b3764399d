"""Helpers that describe the commands and parameters of the CLI, for compatibility tests.

Run this module with a released version to generate released.jsonl.
"""

import contextlib
import inspect
import json
from collections.abc import Iterator
from typing import Any

import click

from quorumlog.cli.main import quorumlog

SAMPLES = ("0", "1", "1.5", "-1", "7d", "10MB", "a", "a=7d", "retention.ms=1000", "a:1", "1,2")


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


def function_of(command: click.Command) -> str:
    assert command.callback is not None
    function = inspect.unwrap(command.callback)
    return f"{function.__module__}.{function.__name__}"


def facts_of(parameter: click.Parameter) -> dict[str, Any]:
    """Return the parameter's non-empty attributes, such as its name, default and environment variable."""
    default = parameter.default if isinstance(parameter.default, bool | int | float | str) else None
    facts = {name: getattr(parameter, name, None) for name in ("name", "required", "multiple", "is_flag", "envvar")}
    return {name: fact for name, fact in (facts | {"default": default, "many": parameter.nargs != 1}).items() if fact}


def values_of(parameter: click.Parameter) -> dict[str, Any]:
    """Map each sample text or choice that the parameter accepts to its parsed value, or to that value's type name."""
    if getattr(parameter, "is_flag", False) or isinstance(parameter.type, click.File | click.Path):
        return {}
    values = {}
    for text in getattr(parameter.type, "choices", SAMPLES):
        with contextlib.suppress(click.UsageError):
            value = parameter.type(text)
            is_plain = type(value) in (int, float, str, list, tuple)
            values[text] = json.loads(json.dumps(value, default=repr)) if is_plain else type(value).__name__
    return values


def spellings_of(parameter: click.Parameter) -> list[str]:
    return [*parameter.opts, *parameter.secondary_opts] if isinstance(parameter, click.Option) else []


if __name__ == "__main__":
    users: dict[str, list[str]] = {}  # most parameters belong to several commands
    for words, command in commands():
        arguments = [one.name for one in command.params if isinstance(one, click.Argument)]
        print(json.dumps({"command": words, "function": function_of(command), "arguments": arguments}))
        for one in command.params:
            values = "text" if one.type is click.STRING else values_of(one)
            users.setdefault(json.dumps({"spellings": spellings_of(one), "facts": facts_of(one), "values": values}), []).append(
                words
            )
    for parameter, names in users.items():
        print(json.dumps(json.loads(parameter) | {"of": names}))
