"""A parser for the entries of the runbook, and for the commands in those entries and their linked pages."""

import re
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[2]
RUNBOOK = ROOT / "docs" / "runbook.md"
ON_KUBERNETES = "\n## On Kubernetes\n"
INLINE_COMMAND = re.compile(r"`(quorumlog\s[^`]+)`")
INDENTED_COMMAND = re.compile(r"^ {4,}(quorumlog [^#\n]+)", re.MULTILINE)
LINKED_PAGE = re.compile(r"\]\(([\w/.-]+\.md)")


@dataclass(frozen=True)
class Entry:
    """The heading and the Markdown text of one runbook entry."""

    name: str
    text: str

    @property
    def commands(self) -> set[str]:
        """The `quorumlog` commands in the runbook entry's own text, without those on linked pages."""
        return commands_in(self.text)

    @property
    def reachable_text(self) -> str:
        """The combined text of the runbook's introduction, this entry, and the pages that the entry links to."""
        introduction = RUNBOOK.read_text(encoding="utf-8").partition("\n##")[0]
        linked = [(RUNBOOK.parent / path).read_text(encoding="utf-8") for path in LINKED_PAGE.findall(self.text)]
        return "\n".join([introduction, self.text, *linked])


def read_entries() -> dict[str, Entry]:
    """Return the runbook's entries keyed by heading, without the Kubernetes procedures."""
    entries, _ = RUNBOOK.read_text(encoding="utf-8").split(ON_KUBERNETES)
    return {name: Entry(name, text) for name, text in _sections(entries).items()}


def read_procedures() -> dict[str, list[str]]:
    """Return the commands of each section about Kubernetes, which tests/kubernetes/runbook.py runs."""
    _, procedures = RUNBOOK.read_text(encoding="utf-8").split(ON_KUBERNETES)
    sections = _sections(re.sub(r"\\\n +", "", procedures))
    return {name: re.findall(r"^ {4,}(\S.*)", text, re.MULTILINE) for name, text in sections.items()}


def _sections(text: str) -> dict[str, str]:
    _, *parts = re.split(r"^###? (.+)$", text, flags=re.MULTILINE)
    return dict(zip(parts[::2], parts[1::2], strict=True))


def commands_in(text: str) -> set[str]:
    """Return the `quorumlog` commands in Markdown text, without line breaks and comments."""
    return {" ".join(command.split()) for command in INLINE_COMMAND.findall(text) + INDENTED_COMMAND.findall(text)}
