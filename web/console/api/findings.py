"""A finding of a diagnosis as the API shows it. The page offers an action instead of the finding's command."""

from collections.abc import Sequence
from dataclasses import dataclass, fields
from typing import Any

from quorumlog.admin.diagnosis.findings import Finding, Severity

from .common import Int64


@dataclass(frozen=True, slots=True)
class ShownFinding:
    """One finding of a diagnosis: what was observed, and what to do.

    `guess` is a possible cause that the cluster cannot see. `text` is the whole finding, as the command prints it.
    """

    kind: str
    severity: Severity
    observed: str
    guess: str | None
    advice: str | None
    text: str
    members: Sequence[str]
    nodes: Sequence[int]
    offset: Int64 | None
    topic: str | None
    setting: str | None


def shown_fields(finding: Finding) -> dict[str, Any]:
    return {field.name: getattr(finding, field.name) for field in fields(ShownFinding)}
