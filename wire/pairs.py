"""What a primary and its standby, the clusters of a pair, tell each other and operators (docs/architecture/pairs.md)."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from .reports import ReportName

FENCE = "fence"  # the setting with which a standby's mirror fences its primary


class StandbyState(StrEnum):
    """The role of a standby, from which that of its primary follows."""

    FOLLOWING = "following"
    SWITCHING = "switching"  # a promotion has begun
    TAKEN_OVER = "taken over"
    UNFENCED = "unfenced"  # it has taken over, and lets the primary continue, as in a rehearsal
    UNPAIRED = "unpaired"  # only at the primary: an operator has ended the pair, or the direction was reversed

    @property
    def fences(self) -> bool:
        """Whether the primary refuses writes."""
        return self in (StandbyState.SWITCHING, StandbyState.TAKEN_OVER)

    @property
    def is_copying(self) -> bool:
        """Whether the standby's mirror has not ended."""
        return self in (StandbyState.FOLLOWING, StandbyState.SWITCHING)


@dataclass(frozen=True, slots=True)
class Surplus:
    """The offsets that a former source has, and that the cluster which took over from it lacks."""

    offsets: int = 0
    ranges: str = ""  # the first few, in words


@dataclass(frozen=True, slots=True)
class Standby:
    """A standby's announcement of its role, which its primary stores."""

    standby_id: str  # the incarnation of its cluster
    mirror: str
    state: StandbyState
    index: int  # of its metadata when it had this role. The primary ignores an older announcement
    topics: tuple[str, ...] = ()  # that it copies although their names begin with _
    surplus: Surplus = Surplus()


@dataclass(frozen=True, slots=True)
class PairsReport:
    """The roles of a cluster in all its pairs, as one node knows them."""

    standbys: Sequence[Standby]  # of this cluster
    own_roles: Mapping[str, Standby]  # of this cluster as a standby, by the incarnation of its primary
    may_fence: bool  # the client has the permission to announce a standby
    has_controller: bool


@dataclass(frozen=True, slots=True)
class Pairing:
    """What a standby has found out about its primary."""

    works: bool  # it responds, and has a controller
    state: StandbyState | None = None  # that it has stored for this standby
    why_no_fence: str | None = None  # why the standby cannot fence it
    could_pair: bool = False  # the source is quorumlog
    is_replaced: bool = False  # another cluster responds at its address
    follows: bool = False  # it has become a standby of this cluster


@dataclass(frozen=True, slots=True)
class FormerSource:
    """What a mirror has seen of its source's clients since topics were promoted."""

    surplus: Surplus = Surplus()
    groups: Sequence[str] = ()  # that still have members there
    has_taken_back: bool = False  # it has followed this cluster since, and has taken over again


@dataclass(frozen=True, slots=True)
class SourceWatchReport:
    """The last findings about a mirror's source, which only the controller's node has."""

    pairing: Pairing | None = None  # None unless the mirror is a standby
    former_source: FormerSource | None = None


@dataclass(frozen=True, slots=True)
class FinalEnds:
    """The end offsets of read-only partitions, which cannot change while these stay read-only.

    A partition is left out until all its records are committed, and all its transactions have ended.
    """

    ends: Mapping[str, Mapping[int, int]] = field(default_factory=dict)  # by topic and partition
    pending: Sequence[str] = ()  # why transactions may still add markers, or offsets of groups


@dataclass(frozen=True, slots=True)
class SourceSchema:
    """One version in the registry of a mirror's source."""

    subject: str
    id: int
    digest: str


@dataclass(frozen=True, slots=True)
class SourceSchemas:
    """The schemas that a mirror leaves at its source."""

    versions: Sequence[SourceSchema] = ()
    are_hidden: bool = False  # the source has a registry that the mirror's user may not read


@dataclass(frozen=True, slots=True)
class SourceTopics:
    """The topics that a mirror's source shows to it."""

    names: Sequence[str] = ()


PAIRS = ReportName[PairsReport]("quorumlog.pairs")  # of all brokers
FINAL_ENDS = ReportName[FinalEnds]("quorumlog.final.ends")  # of a broker, for the partitions that it leads

# Of a mirror. For all but the first, the node sends requests to the source.
SOURCE_WATCH = ReportName[SourceWatchReport]("quorumlog.mirror.source.watch")
SOURCE_PAIRING = ReportName[Pairing]("quorumlog.mirror.source.pairing")
SOURCE_ENDS = ReportName[FinalEnds]("quorumlog.mirror.source.ends")
SOURCE_MEMBERS = ReportName[dict[str, list[str]]]("quorumlog.mirror.source.members")
"""The selected groups that have members at the source, each with the copied topics in which it has a position."""
SOURCE_UNCOPIED = ReportName[dict[str, list[str]]]("quorumlog.mirror.source.uncopied")
"""A sentence for each group and denial that the mirror leaves at the source, with the copied topics that need it."""
SOURCE_SCHEMAS = ReportName[SourceSchemas]("quorumlog.mirror.source.schemas")
SOURCE_TOPICS = ReportName[SourceTopics]("quorumlog.mirror.source.topics")
