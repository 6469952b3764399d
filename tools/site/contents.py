"""Which files the site has, and where each page is in its navigation. Names are relative to the repository."""

import posixpath
import re
from pathlib import Path

HOME, INDEX = "README.md", "docs/README.md"
OVERVIEWS = {
    "ARCHITECTURE.md": "docs/architecture/",
    "docs/development/README.md": "docs/development/",
    "docs/features/README.md": "docs/features/",
    "docs/operations/README.md": "docs/operations/",
    "docs/reference/README.md": "docs/reference/",
}
LINK = re.compile(r"\]\((?!\w+:)([^)#\s]+)")


def files_of(root: Path) -> list[str]:
    """The README, all pages below docs/, and each file that can be reached from them."""
    names = [HOME, *sorted(path.relative_to(root).as_posix() for path in (root / "docs").rglob("*.md"))]
    for name in names:  # it grows meanwhile
        if name.endswith(".md"):
            names += [one for one in _links(name, (root / name).read_text()) if one not in names and (root / one).is_file()]
    return names


def navigation(root: Path, names: list[str]) -> list[dict[str, list[str]]]:
    """A section for each heading of the index. An overview is followed by its folder. Pages without a place are in "More"."""
    pages = [name for name in names if name.endswith(".md")]
    sections = {"Home": [HOME, INDEX]}
    for section in (root / INDEX).read_text().split("\n## ")[1:]:
        title, _, text = section.partition("\n")
        sections[title] = [one for page in _links(INDEX, text) for one in (page, *_pages_below(root, page, pages))]
    placed = {page for section_pages in sections.values() for page in section_pages}
    sections["More"] = [page for page in pages if page not in placed]
    return [{title: section_pages} for title, section_pages in sections.items() if section_pages]


def _pages_below(root: Path, overview: str, pages: list[str]) -> list[str]:
    """In the order in which the overview names them."""
    if overview not in OVERVIEWS:
        return []
    ordered = dict.fromkeys([*_links(overview, (root / overview).read_text()), *pages])
    return [page for page in ordered if page.startswith(OVERVIEWS[overview]) and page != overview]


def _links(page: str, text: str) -> list[str]:
    return list(dict.fromkeys(posixpath.normpath(posixpath.join(page, "..", link)) for link in LINK.findall(text)))
