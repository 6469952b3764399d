"""Tests that admin/ has no import cycle, counting imports inside functions and imports only for types."""

import ast
from graphlib import TopologicalSorter
from importlib.util import resolve_name
from pathlib import Path

from quorumlog import admin

FOLDER = Path(admin.__file__).parent


def imports_in(path, package, modules):
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            yield from (one.name for one in node.names)
        elif isinstance(node, ast.ImportFrom):
            parent = resolve_name("." * node.level + (node.module or ""), package)
            yield from (name if (name := f"{parent}.{one.name}") in modules else parent for one in node.names)


def test_admin_has_no_import_cycle():
    modules = {}
    for path in FOLDER.rglob("*.py"):
        package = ".".join((admin.__name__, *path.parent.relative_to(FOLDER).parts))
        modules[package if path.stem == "__init__" else f"{package}.{path.stem}"] = path, package
    graph = {name: set(imports_in(path, package, modules)) for name, (path, package) in modules.items()}
    assert "quorumlog.admin.moves" in graph["quorumlog.admin.client"]
    TopologicalSorter(graph).prepare()  # its CycleError names the cycle
