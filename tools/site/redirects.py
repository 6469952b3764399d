"""Pages that forward a browser from the address that a released page had. `moved.toml` lists them."""

import json
import posixpath
import re
import tomllib
from pathlib import Path

MOVED: dict[str, list[str]] = tomllib.loads(Path(__file__).with_name("moved.toml").read_text(encoding="utf-8"))

FORWARDING_PAGE = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<title>This page has moved</title>
<link rel="canonical" href="{main}">
<script>location.replace(({by_anchor}[location.hash] || "{main}") + location.hash)</script>
<p><a href="{main}">This page has moved.</a></p>
</html>
"""


def pages(root: Path) -> dict[str, str]:
    """Return the HTML of each forwarding page by its path. A link to a heading leads to the page that has it now."""
    forwarding = {}
    for old, successors in MOVED.items():
        addresses = {name: posixpath.relpath(_html_name(name), posixpath.dirname(old) or ".") for name in successors}
        by_anchor = {f"#{anchor}": addresses[name] for name in successors for anchor in anchors_of(root / "docs" / name)}
        html = FORWARDING_PAGE.format(main=addresses[successors[0]], by_anchor=json.dumps(by_anchor, sort_keys=True))
        forwarding[f"docs/{_html_name(old)}"] = html
    return forwarding


def anchors_of(page: Path) -> set[str]:
    """Return the names that GitHub gives to a page's headings, and those that the page sets itself."""
    text = page.read_text(encoding="utf-8")
    headings = re.findall(r"^#+ (.*)$", text, re.MULTILINE)
    slugs = {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}
    return slugs | set(re.findall(r'<a id="([^"]+)">', text))


def _html_name(page: str) -> str:
    return page.removesuffix(".md") + ".html"
