"""The state that all parts of a group shard share, and the interface that all types of groups implement."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from typing import Protocol
from uuid import UUID

from quorumlog.metadata.configs.group import GroupConfig
from quorumlog.metadata.image import Image

from ..operation_buffer import OperationBuffer
from ..timers import Timers
from .codec import Record
from .holds import PartitionGate


class AnyGroup(Protocol):
    """The interface of a group of any type, as needed for offsets, listing and deletion."""

    group_id: str

    @property
    def type_name(self) -> str:
        """The type of the group in ListGroups v5: "classic", "consumer", "share" or "streams"."""
        ...

    @property
    def protocol_type(self) -> str: ...

    @property
    def state_name(self) -> str:
        """Kafka's name of the state, such as Empty, PreparingRebalance, Reconciling or Stable."""
        ...

    @property
    def members(self) -> Collection[str]:
        """The ids of the members."""
        ...

    @property
    def is_empty(self) -> bool:
        """Whether the group has no members."""
        ...

    def check_commit(self, *, member_id: str, instance_id: str | None, generation: int, version: int) -> None:
        """Raise a ClusterError if this member may not commit offsets. With KIP-848, `generation` is the member epoch."""
        ...

    def check_transactional_commit(self, *, member_id: str, instance_id: str | None, generation: int) -> None:
        """Raise a ClusterError if TxnOffsetCommit is refused. A request without member and generation passes."""
        ...

    def check_fetch(self, *, member_id: str | None, member_epoch: int) -> None:
        """Raise a ClusterError if this member may not fetch the group's offsets."""
        ...

    def subscribed_topics(self) -> frozenset[str] | None:
        """Return the topics that the members subscribe to, or None if unknown. Their offsets must be kept."""
        ...

    def tombstones(self) -> Sequence[Record]:
        """Return the records that delete this empty group from the log and the Context. Its offsets need their own."""
        ...


@dataclass(slots=True)
class Context:
    """The state and services that the parts of one group shard share. Owned by the GroupShard."""

    image: Image  # replaced by each newer image
    config_of: Callable[[str], GroupConfig]
    """Returns the effective settings of the group with this id."""
    new_uuid: Callable[[], UUID]
    buffer: OperationBuffer[Record]
    record_bytes_max: int = 1_000_000
    """The maximum size of a record, key and value together. A request that needs more must be refused before it is decided."""
    may_grow: Callable[[], bool] = lambda: True
    """Returns whether the node has memory for further offsets of its groups."""
    holds: PartitionGate = field(default_factory=PartitionGate)
    timers: Timers = field(default_factory=Timers)
    groups: dict[str, AnyGroup] = field(default_factory=dict)
