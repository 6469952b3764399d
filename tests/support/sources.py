"""Finds text in source code. Docstrings and comments do not count, so that rewording them breaks no test."""

import ast
from pathlib import Path


def code_mentions(path: Path, text: str) -> bool:
    """Return whether the code of a Python file contains the text. Other strings than docstrings count as code."""
    source = path.read_text(encoding="utf-8")
    if text not in source:
        return False
    tree = ast.parse(source)
    for node in ast.walk(tree):
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            node.value = ast.Constant(None)
    return text in ast.unparse(tree)
