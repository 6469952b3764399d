"""The findings of a diagnosis. Each one separates what was observed, what is guessed, and what to do."""

from collections.abc import Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Literal

from quorumlog.wire.ids import TopicPartition

Severity = Literal["error", "warning", "info", "ok"]
SEVERITIES: Sequence[Severity] = ("error", "warning", "info", "ok")


@dataclass(frozen=True, slots=True)
class Reason:
    """One statement of a diagnosis, with the partitions and member ids that it concerns."""

    kind: str
    text: str
    partitions: Sequence[TopicPartition] = ()
    members: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Finding(Reason):
    """A result of a diagnosis: an observation and its severity, optionally with a guessed cause, advice and a command.

    `guess` is a cause that the cluster cannot observe. The console shows a button instead of `command`.
    """

    text: str = field(init=False)
    severity: Severity
    observed: str
    _: KW_ONLY
    guess: str | None = None
    advice: str | None = None
    command: str | None = None
    partitions: Sequence[TopicPartition] = ()
    members: Sequence[str] = ()
    nodes: Sequence[int] = ()
    offset: int | None = None  # of a record in the first partition
    topic: str | None = None  # the topic that has the dead-letter records
    setting: str | None = None  # the group setting that the advice would change

    @property
    def is_alarm(self) -> bool:
        return self.severity in ("error", "warning")

    def __post_init__(self) -> None:
        guess = self.guess and f"Guess: {self.guess}"
        command = self.command and f"Command: `{self.command}`"
        object.__setattr__(self, "text", " ".join(filter(None, (self.observed, guess, self.advice, command))))


def by_severity(findings: Sequence[Finding]) -> list[Finding]:
    """Return the findings sorted by severity, errors first."""
    return sorted(findings, key=lambda finding: SEVERITIES.index(finding.severity))
