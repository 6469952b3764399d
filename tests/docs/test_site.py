"""Tests of the generated pages and navigation that `make docs` passes to MkDocs. MkDocs is not needed."""

import re
from pathlib import Path

import pytest

from quorumlog.wire.errors import ErrorCode
from tests.docs.blocks import ROOT
from tools.site import contents, reference


def test_the_messages_come_from_the_code() -> None:
    assert "## NOT_ENOUGH_REPLICAS\n\n- " in reference.pages_of_the_site()["docs/reference/messages.md"]


def test_each_page_has_a_place_in_the_navigation() -> None:
    sections = {
        title: pages for section in contents.navigation(ROOT, contents.files_of(ROOT)) for title, pages in section.items()
    }
    assert [page for page in sections.get("More", []) if page.startswith("docs/")] == []


@pytest.mark.slow
def test_the_generated_pages_are_current() -> None:
    """The committed reference pages equal what `python -m tools.site.reference` generates now."""
    pages = reference.pages_of_the_repository()
    assert {path: (ROOT / path).read_text(encoding="utf-8") for path in pages} == pages
    assert "Usage: quorumlog log dump" in pages["docs/reference/commands.md"]
    assert "class Handler" in pages["docs/reference/python.md"]
    assert "| Fetch (1) | 4-" in pages["docs/reference/apis.md"]
    assert "| `quorumlog.connect.outbox` | `add`, " in pages["docs/reference/public-api.md"]


def test_the_symptoms_name_errors_that_exist() -> None:
    named = set(re.findall(r"`([A-Z]+_[A-Z_]+)`", (ROOT / "docs" / "guides" / "troubleshooting.md").read_text()))
    assert named and named <= {code.name.upper() for code in ErrorCode}


def test_a_page_that_no_list_names_is_in_the_navigation(tmp_path: Path) -> None:
    pages = {
        "README.md": "[licence](LICENSE)",
        "LICENSE": "",
        "docs/README.md": "# All\n\n## Contribute\n\n[Architecture](../ARCHITECTURE.md)",
        "ARCHITECTURE.md": "[z](docs/architecture/z.md#first)",
        "docs/architecture/z.md": "",
        "docs/architecture/new.md": "",
        "docs/new.md": "",
    }
    (tmp_path / "docs" / "architecture").mkdir(parents=True)
    for name, text in pages.items():
        (tmp_path / name).write_text(text)
    names = contents.files_of(tmp_path)
    assert sorted(names) == sorted(pages)
    assert contents.navigation(tmp_path, names)[1:] == [
        {"Contribute": ["ARCHITECTURE.md", "docs/architecture/z.md", "docs/architecture/new.md"]},
        {"More": ["docs/new.md"]},
    ]
