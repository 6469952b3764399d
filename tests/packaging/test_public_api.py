"""Tests that public modules export the names they declare, and that docs and examples import only those names."""

import ast
import re
import textwrap
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest

from tools.public_api import PUBLIC_MODULES

ROOT = Path(__file__).resolve().parents[2]
DEVELOPERS_FOLDERS = ("architecture", "development")
IMPORT = re.compile(r"^ *from quorumlog[\w.]* import (?:\([^)]*\)|.*)", re.MULTILINE)


@pytest.mark.parametrize("module_name", PUBLIC_MODULES)
def test_a_public_module_has_each_name_that_it_declares(module_name: str) -> None:
    module = import_module(module_name)
    assert module.__all__
    assert [name for name in module.__all__ if not hasattr(module, name)] == []


def private_imports(text: str) -> Iterator[str]:
    """Yield each name that the text imports from quorumlog, and that is not public."""
    for statement in IMPORT.findall(text):
        [node] = ast.parse(textwrap.dedent(statement)).body
        public_names = import_module(node.module).__all__ if node.module in PUBLIC_MODULES else ()
        for alias in node.names:
            if alias.name not in public_names and f"{node.module}.{alias.name}" not in PUBLIC_MODULES:
                yield f"{node.module}.{alias.name}"


def test_pages_and_examples_import_only_public_names() -> None:
    pages = [page for page in (ROOT / "docs").rglob("*.md") if page.parent.name not in DEVELOPERS_FOLDERS]
    paths = [ROOT / "README.md", *pages, *(ROOT / "examples").rglob("*.py"), *(ROOT / "examples").rglob("*.md")]
    assert [f"{path.name}: {name}" for path in paths for name in private_imports(path.read_text(encoding="utf-8"))] == []


def test_a_private_import_is_noticed() -> None:
    text = """
        from quorumlog.clients import once
        from quorumlog.admin import Admin, wording
        from quorumlog.node.node import Node
    """
    assert list(private_imports(text)) == ["quorumlog.admin.wording", "quorumlog.node.node.Node"]
