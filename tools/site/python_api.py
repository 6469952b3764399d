"""Generates the reference of the Python API: each public definition as in the source, without its implementation."""

import ast
import copy
import inspect
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from typing import Any

from tools.public_api import PUBLIC_MODULES

HEAD = """# Python API

<!-- `python -m tools.site.reference` generates this page. Do not edit it. -->

Only the names on this page are [public](public-api.md). Each class also shows what it inherits from other classes of quorumlog.
"""
SHOWN_SPECIAL_METHODS = {"__init__", "__call__", "__enter__", "__aenter__", "__iter__", "__aiter__", "__getitem__"}

Function = ast.FunctionDef | ast.AsyncFunctionDef


def page() -> str:
    lines = [HEAD, *(f"- [{name}](#{name.replace('.', '')})" for name in PUBLIC_MODULES), ""]
    first_names: dict[Any, str] = {}  # a definition that several modules export is shown once
    for module in map(import_module, PUBLIC_MODULES):
        definitions = []
        for name in module.__all__:
            value = getattr(module, name)
            if not _is_our_definition(value):
                definitions.append(f"{name}: ...")
            elif value in first_names:
                definitions.append(f"{name} = {first_names[value]}")
            else:
                first_names[value] = f"{module.__name__}.{name}"
                definitions.append(_outline(name, value))
        summary = (module.__doc__ or "").partition("\n")[0]
        lines.append(f"## {module.__name__}\n\n{summary}\n\n```py\n{_formatted(definitions)}```\n")
    return "\n".join(lines)


def _is_our_definition(value: Any) -> bool:
    return (inspect.isclass(value) or inspect.isfunction(value)) and value.__module__.startswith("quorumlog.")


def _outline(public_name: str, value: Any) -> str:
    """Return the source of a function or a class, with only its signatures, docstrings and public attributes."""
    definition = _without_body(_definitions_in(value.__module__)[value.__name__])
    definition.name = public_name
    if inspect.isclass(value):
        members: dict[str, ast.stmt] = {}
        for base in filter(_is_our_definition, value.__mro__):
            for name, member in _members(_definitions_in(base.__module__)[base.__name__]):
                if not name.startswith("_") or name in SHOWN_SPECIAL_METHODS:
                    members.setdefault(name, member)
        if members and ast.get_docstring(definition) is None:
            definition.body = []
        definition.body += members.values()
    return ast.unparse(definition)


def _members(definition: ast.ClassDef | Function) -> Iterator[tuple[str, ast.stmt]]:
    """Yield the fields and methods of a class, and the attributes that its constructor sets, with their names."""
    for statement in definition.body:
        match statement:
            case ast.AnnAssign(ast.Name(name)) | ast.Assign([ast.Name(name)]):
                yield name, statement
            case ast.FunctionDef("__init__"):
                yield from _attributes(statement)
                yield "__init__", _without_body(statement)
            case ast.FunctionDef(name) | ast.AsyncFunctionDef(name):
                yield name, _without_body(statement)


def _attributes(constructor: ast.FunctionDef) -> Iterator[tuple[str, ast.stmt]]:
    argument_types = {argument.arg: argument.annotation for argument in ast.walk(constructor) if isinstance(argument, ast.arg)}
    for statement in constructor.body:
        annotation: ast.expr | None
        match statement:
            case ast.AnnAssign(ast.Attribute(ast.Name("self"), name)):
                annotation = statement.annotation
            case ast.Assign([ast.Attribute(ast.Name("self"), name)], ast.Call(ast.Name(called))) if called[0].isupper():
                annotation = ast.Name(called)
            case ast.Assign([ast.Attribute(ast.Name("self"), name)], value):
                annotation = argument_types.get(ast.unparse(value))
            case _:
                continue
        yield name, ast.AnnAssign(ast.Name(name), annotation or ast.Constant(...), simple=1)


def _without_body(definition: ast.ClassDef | Function) -> ast.ClassDef | Function:
    outline = copy.copy(definition)
    outline.body = definition.body[:1] if ast.get_docstring(definition) else [ast.Expr(ast.Constant(...))]
    return outline


@cache
def _definitions_in(module: str) -> dict[str, ast.ClassDef | Function]:
    tree = ast.parse(inspect.getsource(import_module(module)))
    return {node.name: node for node in tree.body if isinstance(node, ast.ClassDef | Function)}


def _formatted(definitions: list[str]) -> str:
    command = [sys.executable, "-m", "ruff", "format", "--stdin-filename", "api.py"]
    return subprocess.check_output(command, input="\n\n".join(definitions), encoding="utf-8", timeout=60)
