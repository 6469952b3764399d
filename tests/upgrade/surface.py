"""Prints the public interface of the installed quorumlog as JSON: commands, settings, routes and Python API.

    python surface.py MODULE...

The arguments are the public modules. The last release runs this same file. It therefore imports nothing of the tests, and allows
for modules that a version lacks.
"""

import dataclasses
import enum
import inspect
import json
import sys
from collections.abc import Iterable, Iterator
from importlib import import_module, metadata
from types import ModuleType
from typing import Any

import click

Facts = Iterator[tuple[str, Any]]


def module(name: str) -> ModuleType | None:
    try:
        return import_module(name)
    except ModuleNotFoundError as error:
        if not name.startswith(error.name or "?"):
            raise
        return None


def plain(value: Any) -> Any:
    """Return `value` if it is a bool, number or string, or else None."""
    return value if isinstance(value, bool | int | float | str) else None


def commands(command: click.Command, path: str) -> Facts:
    yield (
        f"command {path}",
        {"required": sorted(parameter.opts[-1] for parameter in command.params if is_required_option(parameter))},
    )
    arguments = [parameter for parameter in command.params if isinstance(parameter, click.Argument)]
    yield f"command {path}: arguments", {"required": [index for index, parameter in enumerate(arguments) if parameter.required]}
    for index in range(len(arguments)):
        yield f"command {path}: argument {index}", {}
    for parameter in command.params:
        facts = {"default": plain(parameter.default) or None, "is_flag": getattr(parameter, "is_flag", False)}
        for name in (*parameter.opts, *parameter.secondary_opts) if isinstance(parameter, click.Option) else ():
            yield f"flag {path} {name}", facts
        name = parameter.opts[-1] if isinstance(parameter, click.Option) else arguments.index(parameter)
        for choice in getattr(parameter.type, "choices", ()):
            yield f"choice {path} {name} {choice}", {}
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from commands(command.get_command(context, name), f"{path} {name}")


def is_required_option(parameter: click.Parameter) -> bool:
    return isinstance(parameter, click.Option) and parameter.required


def settings() -> Facts:
    for field in dataclasses.fields(module("quorumlog.node.config").NodeConfig):
        yield f"setting {field.name}", {"default": plain(field.default), "least": field.metadata.get("least")}
        for choice in field.metadata.get("choices") or ():
            yield f"setting {field.name}={choice}", {}


def routes() -> Facts:
    for route in module("quorumlog.registry.api").ROUTES:
        yield f"route {route.method} {route.path}", {}


def python_api(public_modules: Iterable[str]) -> Facts:
    """Yield the members and signatures of each name in the modules' `__all__`."""
    for public in filter(None, map(module, public_modules)):
        for name in public.__all__:
            yield from described(f"{public.__name__}:{name}", getattr(public, name))


def fixtures() -> Facts:
    for name, value in vars(module("quorumlog.testing.plugin")).items():
        if name.startswith("quorumlog") and not isinstance(value, ModuleType):
            yield f"fixture {name}", {}


def described(path: str, thing: Any) -> Facts:
    yield f"name {path}", {}
    if inspect.isfunction(thing) or inspect.ismethod(thing):
        yield from parameters(path, thing)
    elif inspect.isclass(thing):
        ours = [base for base in thing.__mro__ if base.__module__.startswith("quorumlog")]
        for name in {name for base in ours for name in (*vars(base), *getattr(base, "__annotations__", ()))}:
            if not name.startswith("_") or (name in ("__init__", "__enter__", "__iter__") and not issubclass(thing, enum.Enum)):
                member = getattr(thing, name, None)
                yield from described(f"{path}.{name}", None if inspect.isclass(member) else member)


def parameters(path: str, function: Any) -> Facts:
    declared = list(inspect.signature(function).parameters.values())
    named = [parameter for parameter in declared if parameter.kind not in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)]
    yield f"call {path}", {"required": sorted(parameter.name for parameter in named if parameter.default is parameter.empty)}
    for index, parameter in enumerate(declared):
        name = parameter.name if parameter in named else parameter.kind.description
        yield f"parameter {path}({name})", {} if parameter.default is parameter.empty else {"default": plain(parameter.default)}
        if parameter.kind is parameter.POSITIONAL_OR_KEYWORD:
            yield f"parameter {path}({name}) at {index}", {}


def extras() -> Facts:
    for name in metadata.metadata("quorumlog").get_all("Provides-Extra"):
        yield f"extra {name}", {}


if __name__ == "__main__":
    facts = [
        *commands(module("quorumlog.cli.main").quorumlog, "quorumlog"),
        *commands(module("quorumlog.node.__main__").main, "quorumlog.node"),
        *settings(),
        *routes(),
        *python_api(sys.argv[1:]),
        *fixtures(),
        *extras(),
    ]
    print(json.dumps(dict(facts)))
