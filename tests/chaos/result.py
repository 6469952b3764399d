"""The result of a chaos round, as text and as JSON."""

import subprocess
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from importlib.metadata import version
from pathlib import Path
from typing import Any

from quorumlog.checker.analysis import Verdict
from tests.chaos.round import RoundLog
from tests.chaos.workloads import Counts
from tests.chaos.workloads.group_watch import GroupCounts

ROOT = Path(__file__).resolve().parents[2]


@dataclass(frozen=True, slots=True)
class Result:
    """The statistics and check results of one chaos round.

    A round is clean if the cluster behaved as required, the history has no anomaly, and the replicas are equal.
    """

    target: str
    seed: int
    minutes: float
    course: RoundLog
    counts: Counts
    groups: Mapping[str, GroupCounts]
    operations: int
    verdict: Verdict
    differences: Sequence[str]
    shortcomings: Sequence[str]
    abandoned: Sequence[str]
    crashed_clients: int
    version: str
    date: str
    queues: Mapping[str, Mapping[str, int]]

    @property
    def is_clean(self) -> bool:
        return self.verdict.is_clean and not self.differences and not self.course.complaints

    @property
    def faults(self) -> dict[str, int]:
        return dict(sorted(Counter(made.name for made in self.course.made).items()))

    @property
    def longest_silence_s(self) -> float:
        return max((made.silence_s for made in self.course.made), default=0.0)

    @property
    def others_silence_s(self) -> float:
        return max((made.others_silence_s for made in self.course.made if made.others_silence_s is not None), default=0.0)

    @property
    def wrong(self) -> list[str]:
        """One message for each failure of the round: cluster misbehaviour, history anomalies and replica differences."""
        anomalies = [f"{anomaly.kind} in {anomaly.key}: {anomaly.message}" for anomaly in self.verdict.anomalies]
        return [*self.course.complaints, *anomalies, *self.differences]

    def fields(self) -> dict[str, Any]:
        course = self.course
        return {
            "date": self.date,
            "version": self.version,
            "target": self.target,
            "seed": self.seed,
            "minutes": self.minutes,
            "faults": self.faults,
            "operations": self.operations,
            **asdict(self.counts),
            "hung_clients": dict(Counter(self.abandoned)),
            "crashed_clients": self.crashed_clients,
            "groups": {protocol: asdict(counts) for protocol, counts in self.groups.items()},
            "queues": self.queues,
            "longest_silence_s": round(self.longest_silence_s, 2),
            "others_silence_s": round(self.others_silence_s, 2),
            "in_sync_after_s": None if course.in_sync_s is None else round(course.in_sync_s, 2),
            "ended_early": course.ended_early,
            "anomalies": len(self.verdict.anomalies),
            "allowed": dict(Counter(anomaly.kind for anomaly in self.verdict.allowed)),
            "wrong": self.wrong,
            "not_made": list(self.shortcomings),
            "made": [asdict(made) for made in course.made],
        }


def described_version() -> str:
    """Return the package version and the Git commit, with a "+" if there are uncommitted changes."""
    git = ["git", "-C", str(ROOT), "describe", "--always", "--dirty=+", "--exclude=*"]
    done = subprocess.run(git, check=False, capture_output=True, text=True, timeout=20)
    return f"{version('quorumlog')} {done.stdout.strip()}".strip()
