"""Helpers that extract the `quorumlog` commands from the product's messages, help texts and console pages."""

import ast
import re
from collections.abc import Iterator

from tests.packaging.commands import COMPUTED

# Without backticks, a command begins a text or a line, or follows a colon or "run".
BARE = re.compile(r"(?:^ *|: +|\b[Rr]un |\$\()quorumlog ([a-z][^\n`;)]*)", re.MULTILINE)
QUOTED = re.compile(r"`quorumlog ([a-z][^`]*)(`|$)")
IN_SCRIPT = re.compile(r"""(?:<code>|[`"])quorumlog ([a-z][^<`"]*)""")


def texts_in(node: ast.AST) -> Iterator[str]:
    """Yield the string literals under an AST node, except docstrings, with each f-string field replaced by COMPUTED."""
    match node:
        case ast.Expr(value=ast.Constant()):
            pass
        case ast.Constant(value=str(text)):
            yield text
        case ast.JoinedStr(values=parts):
            yield "".join(part.value if isinstance(part, ast.Constant) else COMPUTED for part in parts)
            for part in parts:
                if isinstance(part, ast.FormattedValue):
                    yield from texts_in(part.value)
        case _:
            for child in ast.iter_child_nodes(node):
                yield from texts_in(child)


def printed_by_python(source: str, names: set[str]) -> Iterator[str]:
    """Yield the arguments of each `quorumlog` command in the string literals of Python source code.

    Outside backticks, text counts as a command only if its first argument is in `names`.
    """
    for text in texts_in(ast.parse(source)) if "quorumlog " in source else ():
        yield from (line if end else f"{line} {COMPUTED}" for line, end in QUOTED.findall(text))
        yield from (line for line in BARE.findall(text) if line.split()[0] in names)


def printed_by_script(source: str) -> Iterator[str]:
    """Yield the arguments of each `quorumlog` command in a JavaScript file of the console."""
    source = re.sub(r"^\s*//.*", "", source, flags=re.MULTILINE)
    yield from (line.rstrip("\\") for line in IN_SCRIPT.findall(re.sub(r"\$\{[\w.]*\}", COMPUTED, source)))
