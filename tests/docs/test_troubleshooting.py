"""Tests that the troubleshooting page quotes quorumlog's messages exactly, so that a search finds them."""

import re

from tests.docs.blocks import ROOT

PAGE = ROOT / "docs" / "guides" / "troubleshooting.md"
OUR_SECTIONS = ("A command fails", "A node exits or warns", "Records are damaged", "The console does not open")
# The source builds these messages from several strings.
PARTS = {
    "has no leader (LEADER_NOT_AVAILABLE)": ('leader_not_available, f"… has no leader"',),
    "are corrupt, and cannot be repaired": ("on node … are corrupt, and ", '"cannot be repaired: '),
    "the damage cannot be repaired now": ('"the damage"', " cannot be repaired now"),
    "refused: ineligible_replica": ("node … refused: ", "ineligible_replica"),
}
PLACEHOLDER = r"(?:\{[^{}\n]+\}|%[\d.]*[dfrs])"


def messages_in(heading: str) -> list[str]:
    """Return the code spans in the first column of a section's table."""
    section = PAGE.read_text(encoding="utf-8").split(f"\n## {heading}\n")[1].partition("\n## ")[0]
    cells = re.findall(r"^\|([^|]+)\|", section, re.MULTILINE)
    return re.findall(r"`([^`]+)`", "".join(cells))


def occurs(message: str, source: str) -> bool:
    """Return whether one line of the source has the message, with a placeholder for each `…` inside it."""
    pattern = PLACEHOLDER.join(re.escape(part) for part in message.strip("…").split("…"))
    return re.search(pattern, source) is not None


def test_our_quoted_messages_are_in_the_source() -> None:
    packages = [marker.parent for marker in ROOT.glob("*/py.typed")]
    paths = [path for package in packages for pattern in ("*.py", "*.html") for path in package.rglob(pattern)]
    source = "\n".join(path.read_text(encoding="utf-8") for path in paths)
    messages = [message for heading in OUR_SECTIONS for message in messages_in(heading)]
    assert len(messages) > 20
    assert [part for message in messages for part in PARTS.get(message, [message]) if not occurs(part, source)] == []
    assert not occurs("node id … is occupied", source)
