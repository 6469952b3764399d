"""The level of the formats that nodes use among themselves: the feature `quorumlog.version` (KIP-584, KIP-778).

A version of quorumlog runs at the level of the last release, and at the next one if it has new formats. The cluster has one
level, which all its nodes support, and which never falls. An operator raises it when every node runs the new version. Before
that, new nodes write nothing that the last release cannot read, and each node can return to that release.

Older metadata is still read (`metadata/old_levels.py`), and the controller raises it to the least supported level. So the
code that runs has no branch on an older level. docs/development/releases.md says what needs a level, and how to add one.
"""

from dataclasses import dataclass

FEATURE = "quorumlog.version"


@dataclass(frozen=True, slots=True)
class Levels:
    """The range of format levels at which a node can run, both ends included."""

    least: int
    most: int

    def __contains__(self, level: int) -> bool:
        return self.least <= level <= self.most

    def __str__(self) -> str:
        return f"{self.least} to {self.most}" if self.most > self.least else f"only {self.least}"


FIRST = 1  # of metadata that has no record of its level yet
SUPPORTED = Levels(6, 7)
FINISHED_RETENTION_LEVEL = 7  # from this level on, each controller accepts `quorumlog.finished.retention.ms` from a client
OFFSET_TOPIC_IDS = 7  # from this level on, a committed offset is stored with the id of its topic
CONTENT_ALWAYS_COMPARED = 7  # from this level on, no node deduplicates by the event id alone, as version 0.6 can
LAST_RELEASE = "0.6"  # its newest level is `SUPPORTED.least`
WAYS_TO_UPGRADE = (
    f"Either stop all nodes, and then start them with this version, or upgrade them one by one to version {LAST_RELEASE}, "
    "and run its `quorumlog features upgrade` first"
)


def why_too_old(cluster: str, level: int, supported: Levels = SUPPORTED) -> str | None:
    """Return why this version cannot work with a running cluster of this level, or None if it can. `cluster` names it."""
    if level >= supported.least:
        return None
    return f"{cluster} has level {level} of {FEATURE}, and this version needs {supported.least}. {WAYS_TO_UPGRADE}"
