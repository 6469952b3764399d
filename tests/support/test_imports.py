"""No module imports a test module, so a test file can be changed or deleted without a look at the others."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
# A pattern, because parsing all files takes seconds.
OWN_IMPORT = re.compile(r"^ *(?:import tests\b[^#\n]*|from (?:tests\b|\.)\S* import (?:\([^)]*|[^#\n]*))", re.MULTILINE)


def imports_of_test_modules(source: str) -> list[str]:
    return [statement.strip() for statement in OWN_IMPORT.findall(source) if re.search(r"\btest_", statement)]


def test_no_module_imports_a_test_module():
    imports = [
        f"{path.relative_to(ROOT)}: {statement}"
        for folder in ("tests", "tools")
        for path in sorted((ROOT / folder).rglob("*.py"))
        for statement in imports_of_test_modules(path.read_text(encoding="utf-8"))
    ]
    assert imports == [], "move the shared code into a module of its own; see tests/support/README.md"


@pytest.mark.parametrize(
    ("source", "is_reported"),
    [
        ("import tests.cli.test_local", True),
        ("from tests.cli.test_local import run", True),
        ("from tests.cli import (\n    tree,\n    test_local,\n)", True),
        ("from . import test_local as local", True),
        ("def judge():\n    from ..test_local import run", True),
        ("from avro.test import test_compatibility", False),
        ("from tests.cli.tree import latest_offset  # as in test_local.py", False),
    ],
)
def test_each_form_of_import_is_recognized(source, is_reported):
    assert bool(imports_of_test_modules(source)) == is_reported
