"""Tests that the documentation names only existing files and functions, and has no broken links."""

import ast
import re
import tomllib
from collections import defaultdict
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
ARCHITECTURE = [ROOT / "ARCHITECTURE.md", *sorted((ROOT / "docs" / "architecture").glob("*.md"))]
PAGES = [*sorted(ROOT.glob("*.md")), *sorted((ROOT / "docs").rglob("*.md"))]
FOLDERS = sorted(path.parent.name for path in ROOT.glob("*/__init__.py"))
SHIPPED = [folder for folder in FOLDERS if folder not in ("tests", "tools")]
RELEASED_COMMITS = ("93c1ce2", "6a475b0", "996e0cd", "24fd570", "86562a5")
INHERITANCE_DEPTH_MAX = 5

CLASS = re.compile(r"^class (\w+)([^\n]*)\n(.*?)(?=^\S|\Z)", re.MULTILINE | re.DOTALL)
MEMBER = re.compile(r"\bdef (\w+)|\bself\.(\w+)|^    (\w+)(?::| =) ", re.MULTILINE)
TOP_LEVEL = re.compile(r"^(?:async )?def (\w+)|^class (\w+)", re.MULTILINE)

every_page = pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
every_architecture_page = pytest.mark.parametrize("page", ARCHITECTURE, ids=lambda page: page.name)


@cache
def members_in_code() -> dict[str, set[str]]:
    """Map each class name to its members, including inherited ones, and each module name to its definitions."""
    members: defaultdict[str, set[str]] = defaultdict(set)
    bases: defaultdict[str, set[str]] = defaultdict(set)
    for path in (path for folder in FOLDERS for path in (ROOT / folder).rglob("*.py")):
        text = path.read_text(encoding="utf-8")
        members[path.stem] |= found(TOP_LEVEL, text)
        for name, head, body in CLASS.findall(text):
            members[name] |= found(MEMBER, body)
            bases[name] |= set(re.findall(r"\w+", head))
    for _ in range(INHERITANCE_DEPTH_MAX):
        for name, parents in bases.items():
            members[name] |= {member for parent in parents for member in members.get(parent, ())}
    return dict(members)


def found(pattern: re.Pattern[str], text: str) -> set[str]:
    return {name for groups in pattern.findall(text) for name in groups if name}


def code_in(page: Path) -> str:
    """Return the text of a Markdown page's code spans, indented blocks, and fenced blocks without a language."""
    text = page.read_text(encoding="utf-8")
    blocks = re.findall(r"^```\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    return "\n".join([*blocks, *re.findall(r"^    .*$", text, re.MULTILINE), *re.findall(r"`([^`\n]+)`", text)])


def test_every_folder_is_described() -> None:
    """ARCHITECTURE.md lists the top folders, and the docstring of each package says what to change there."""
    text = ARCHITECTURE[0].read_text(encoding="utf-8")
    assert sorted(re.findall(r"^\| `(\w+)/` \|", text, re.MULTILINE)) == FOLDERS
    packages = [path.parent for folder in SHIPPED for path in (ROOT / folder).rglob("__init__.py")]
    assert [package for package in packages if "Change here: " not in docstring_of(package)] == []


def test_the_layer_diagram_matches_the_import_contract() -> None:
    contracts = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["tool"]["importlinter"]["contracts"]
    drawing = ARCHITECTURE[0].read_text(encoding="utf-8").split("```\n")[1]
    drawn = [line.strip().partition("  ")[0] for line in drawing.splitlines()]
    assert drawn == [layer.replace("quorumlog.", "") for layer in contracts[0]["layers"]]


def docstring_of(package: Path) -> str:
    """Return the package's docstring, joined into one line."""
    return " ".join((ast.get_docstring(ast.parse((package / "__init__.py").read_text(encoding="utf-8"))) or "").split())


@every_architecture_page
def test_files_exist(page: Path) -> None:
    """Every repository file and folder that an architecture page names exists."""
    named = re.findall(rf"(?<![\w/.])((?:{'|'.join(FOLDERS)})/(?:[\w/]*\.\w+|(?:\w+/)*(?!\w)))", code_in(page))
    assert [name for name in named if not (ROOT / name).exists()] == []


@every_architecture_page
def test_functions_exist(page: Path) -> None:
    """Every `Class.method` on an architecture page exists, as does every `module.function` in a call path."""
    known = members_in_code()
    missing = []
    for line in code_in(page).splitlines():
        for owner, member in re.findall(r"(?<![\w/.<])([A-Za-z]\w+)\.(_?[a-z]\w+)\b(?![./])", line):
            is_code = owner[0].isupper() or (" -> " in line and owner in known)
            if is_code and member not in {"md", *known.get(owner, ())}:
                missing.append(f"{owner}.{member}")
    assert missing == []


@pytest.mark.parametrize("folder", SHIPPED)
@pytest.mark.slow
def test_docstrings_name_methods_that_exist(folder: str) -> None:
    """Every `Class.method` that a docstring names exists, if the class is defined in this repository."""
    paths = sorted((ROOT / folder).rglob("*.py"))
    assert [f"{path.relative_to(ROOT)}: {name}" for path in paths for name in unknown_methods(docstrings_in(path))] == []


def test_a_method_that_is_gone_is_noticed() -> None:
    assert unknown_methods("Log.append -> Log.fly, then `Partition.begin_flush`. Thread.start") == [
        "Log.fly",
        "Partition.begin_flush",
    ]


def docstrings_in(path: Path) -> str:
    nodes = ast.walk(ast.parse(path.read_text(encoding="utf-8")))
    documented = (ast.Module, ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)
    return "\n".join(ast.get_docstring(node) or "" for node in nodes if isinstance(node, documented))


def unknown_methods(text: str) -> list[str]:
    known = members_in_code()
    named = re.findall(r"(?<![\w/.<])([A-Z]\w+)\.(_?[a-z]\w+)\b(?!/|\.\w)", text)
    return [f"{owner}.{member}" for owner, member in named if owner in known and member not in known[owner]]


@every_page
def test_pages_mention_no_dates_or_commits(page: Path) -> None:
    """A documentation page mentions no dates or commit hashes, because past runs belong in commit messages."""
    assert dates_and_commits(page.read_text(encoding="utf-8")) == []


def test_dates_and_commits_in_prose_are_detected() -> None:
    text = "## [0.2.0] - 2026-12-20\nRun on 2026-11-23 at 85b65ea, after 93c1ce2: 1048588 bytes.\n```\n2026-01-31 ab12cd3\n```\n"
    assert dates_and_commits(text) == ["2026-11-23", "85b65ea"]


def dates_and_commits(text: str) -> list[str]:
    """Return the dates and commit hashes in a Markdown text, except those of releases and those in code blocks."""
    prose = re.sub(r"^ *```.*?^ *```|^(?:    |## \[)[^\n]*", "", text, flags=re.MULTILINE | re.DOTALL)
    dates = re.findall(r"\b20\d\d-\d\d-\d\d\b", re.sub(r"`[^`\n]*`", "", prose))
    commits = re.findall(r"(?<![\w/-])(?=\d*[a-f])(?=[a-f]*\d)[0-9a-f]{7,40}\b", prose)
    return dates + [commit for commit in commits if not commit.startswith(RELEASED_COMMITS)]


@every_page
def test_links_lead_to_headings(page: Path) -> None:
    """Each relative link on a page points to an existing file, and its anchor to an existing heading."""
    broken = []
    for path, anchor in re.findall(r"\]\((?!\w+:)([^)#\s]*)#?([^)\s]*)\)", page.read_text(encoding="utf-8")):
        target = page.parent / path if path else page
        if not target.exists() or (anchor and anchor not in anchors_of(target)):
            broken.append(f"{path}#{anchor}")
    assert broken == []


def anchors_of(page: Path) -> set[str]:
    """Return the names that GitHub gives to a page's headings, and those that the page sets itself."""
    text = page.read_text(encoding="utf-8")
    headings = re.findall(r"^#+ (.*)$", text, re.MULTILINE)
    slugs = {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}
    return slugs | set(re.findall(r'<a id="([^"]+)">', text))
