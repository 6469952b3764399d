"""Draws the states of a replica's health into the manual, from the table of their transitions."""

import re
from pathlib import Path

from quorumlog.partitions.repair.health import TRANSITIONS, Health

PAGE = Path(__file__).resolve().parent.parent / "docs/architecture/log.md"
_DIAGRAM = re.compile(r"(?<=```mermaid\n)stateDiagram-v2\n.*?(?=```)", re.DOTALL)


def diagram() -> str:
    """Return the diagram in the language of Mermaid. Events that lead to the same state share an arrow."""
    lines = [f"{health.name}: {health.name}<br>{health.value}" for health in Health]
    for health, transitions in TRANSITIONS.items():
        for following in dict.fromkeys(transitions.values()):
            events = ",<br>or ".join(event.value for event, result in transitions.items() if result is following)
            lines.append(f"{health.name} --> {following.name}: {events}")
    return "stateDiagram-v2\n" + "".join(f"    {line}\n" for line in lines)


def with_diagram(page: str) -> str:
    """Return the text of the page with the present diagram."""
    return _DIAGRAM.sub(diagram(), page)


if __name__ == "__main__":
    PAGE.write_text(with_diagram(PAGE.read_text()))
