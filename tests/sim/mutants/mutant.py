"""Plants a bug temporarily by recompiling a product function with a small text replacement.

The replaced text must occur exactly once in the function, not counting docstrings and comments. Otherwise planting fails. Only
the function's code object is exchanged, so all existing references to the function get the bug.
"""

import ast
import importlib
import inspect
import io
import tokenize
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from textwrap import dedent, indent
from types import CodeType, FunctionType
from typing import Any


class Moved(Exception):
    """Raised when a mutant no longer matches the product code, and must be updated."""


@dataclass(frozen=True, slots=True)
class Edit:
    """The text replacements that a mutant makes in one function."""

    target: str  # "package.module:Class.method" or "package.module:function"
    changes: tuple[tuple[str, str], ...]  # (the text there, what stands there instead)

    def broken(self, function: FunctionType, name: str) -> CodeType:
        """Return the function's code compiled with the replacements. Raise Moved unless each text occurs exactly once."""
        source = _without_prose(_source_of(function, self.target))
        for old, new in self.changes:
            if source.count(old) != 1:
                raise Moved(f"{name}: {self.target} holds {source.count(old)} times what is to be changed: {old!r}")
            source = source.replace(old, new)
        return _compiled(function, source, name)


def edit(target: str, *changes: tuple[str, str]) -> Edit:
    return Edit(target, changes)


@dataclass(frozen=True, slots=True)
class Mutant:
    """A plausible bug that can be planted in the product code to check that a harness detects it.

    The runner named by `judge` must find it within the first `seeds` seeds. The runners `plan` and `model` run `case` instead.
    """

    name: str
    breaks: str  # the rule
    needs: str  # what has to happen for it to show
    edits: tuple[Edit, ...]
    seeds: int = 0
    judge: str = "sim"  # the runner that must find it (judges.py); prefer one that simulates a cluster
    case: str = ""  # the name of a file in tests/sim/plans, or of a scope of the model check

    @contextmanager
    def planted(self) -> Iterator[None]:
        """Plant the bug for the duration of the `with` block. If it cannot be planted, raise Moved and change nothing."""
        functions = [function_at(change.target) for change in self.edits]
        codes = [change.broken(function, self.name) for change, function in zip(self.edits, functions, strict=True)]
        with ExitStack() as undo:
            for function, code in zip(functions, codes, strict=True):
                undo.callback(setattr, function, "__code__", function.__code__)
                function.__code__ = code
            yield


def function_at(target: str) -> FunctionType:
    """Return the function named by `module:Class.method`, unwrapping properties and decorators."""
    module_name, _, path = target.partition(":")
    member: Any = importlib.import_module(module_name)
    for name in path.split("."):
        attributes = vars(member)
        if name not in attributes:
            raise Moved(f"{target} does not exist any more: there is no {name!r} in {member!r}")
        member = attributes[name]
    member = member.fget if isinstance(member, property) else inspect.unwrap(getattr(member, "__func__", member))
    if not isinstance(member, FunctionType):
        raise Moved(f"{target} is no function any more: {member!r}")
    return member


def _source_of(function: FunctionType, target: str) -> str:
    try:
        return dedent(inspect.getsource(function))
    except OSError as error:
        raise Moved(f"{target} has no source; is a mutant of it planted already? ({error})") from error


def _without_prose(source: str) -> str:
    """Return the source of a function without its comments, and with `pass` instead of each docstring."""
    lines = source.splitlines()
    for token in tokenize.generate_tokens(io.StringIO(source).readline):
        if token.type == tokenize.COMMENT:
            row, column = token.start
            lines[row - 1] = lines[row - 1][:column].rstrip()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef) and ast.get_docstring(node) is not None:
            docstring = node.body[0]
            rows = range(docstring.lineno - 1, docstring.end_lineno)
            for row in rows:
                lines[row] = ""
            lines[rows[0]] = " " * docstring.col_offset + "pass"
    return "".join(f"{line}\n" for line in lines if line)


def _compiled(function: FunctionType, source: str, name: str) -> CodeType:
    # Inside a class of the same name, so that private names and super() mean what they mean there.
    owners = function.__qualname__.split(".")[:-1]
    for owner in reversed(owners):
        source = f"class {owner}:\n{indent(source, '    ')}"
    code = compile(source, f"<mutant {name}>", "exec", dont_inherit=True)
    for wanted in (*owners, function.__name__):
        inner_codes = _inner_codes(code)
        if type_scope := inner_codes.get(f"<generic parameters of {wanted}>"):
            inner_codes = _inner_codes(type_scope)
        code = inner_codes[wanted]
    return code


def _inner_codes(code: CodeType) -> dict[str, CodeType]:
    return {inner.co_name: inner for inner in code.co_consts if isinstance(inner, CodeType)}
