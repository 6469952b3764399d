"""Derives readable events from the metadata log for `quorumlog cluster events`: what the controller decided, and why.

A node keeps the last entries that it has applied, each with the image before it. Images share almost everything, so an entry
costs little. Events are made from them when they are requested: nothing is written, applying an entry costs nothing more, and all
nodes make the same events.

The log contains what was decided, and not why. The reason is inferred from the image: for example, if the old leader is fenced,
that is why it was replaced.
"""

from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from itertools import chain, islice

from quorumlog.wire.ids import NodeId
from quorumlog.wire.levels import FEATURE
from quorumlog.wire.values import Value
from quorumlog.wire.wording import counted

from .access.entries import AccessImage
from .access.records import AclRecord, CredentialRecord, QuotaRecord, TokenRecord
from .configs.broker import BROKER_SETTINGS
from .configs.group import GROUP_SETTINGS
from .configs.maintenance import DECOMMISSIONED_NODES, NODE_LISTS, decommissioned_nodes, drained_nodes
from .configs.topic import TOPIC_SETTINGS
from .image import NO_LEADER, Image, PartitionState
from .links.broken import Links, LinksRecord
from .receipts import ReceiptRecord, Receipts
from .records import (
    BrokerChange,
    BrokerRecord,
    BucketRecord,
    ConfigRecord,
    CopiedRecord,
    LevelRecord,
    LineageRecord,
    MirroredRecord,
    PartitionChange,
    PartitionRecord,
    ProbationRecord,
    ProducerIds,
    Record,
    RemoteRecord,
    RemoveTopic,
    StandbyRecord,
    TopicRecord,
    TruncationRecord,
    UnregisterBroker,
)
from .replay import replay, replay_all
from .replica_index import ReplicaIndex

RECORDS_KEPT_MAX = 5_000
PARTS = 50  # of the history; each has one image
RECORDS_PER_ENTRY_MAX = 200  # that become events of their own
EVENTS_PER_PAGE = 200
OF_ACCESS = (AclRecord, CredentialRecord, QuotaRecord, TokenRecord)  # the audit log has these
NO_EVENTS = (ProducerIds, BucketRecord, RemoteRecord, MirroredRecord, LineageRecord, CopiedRecord, ReceiptRecord, *OF_ACCESS)
NO_ACCESS = AccessImage()
NO_INDEX = ReplicaIndex()
SHOWN_KEYS = BROKER_SETTINGS.keys() | TOPIC_SETTINGS.keys() | GROUP_SETTINGS.keys()


class Event(Value, frozen=True):
    """One change in the cluster, described for an operator. `kind` is leader, in-sync, node, topic, setting, move or voters."""

    kind: str
    what: str
    """A short sentence without the topic and the partition."""
    reason: str = ""
    topic: str | None = None
    partition: int | None = None
    node: NodeId | None = None


class Voters(Value, frozen=True):
    """A change of the metadata quorum's voters. The log stores such changes beside the metadata records."""

    before: tuple[NodeId, ...]
    after: tuple[NodeId, ...]
    moved: tuple[tuple[NodeId, str], ...]
    """Voters with another address."""


class HistoryEntry(Value, frozen=True):
    """One entry of the metadata log in the event history, with the image from before it was applied."""

    index: int
    time_ms: int  # 0: not known
    before: Image
    content: tuple[Record, ...] | Voters


class Page(Value, frozen=True):
    """One page of cluster events, each with the log entry that caused it.

    The next page starts at `next_index`. `first_time_ms` is the time of the oldest entry that the node has, or 0 if unknown.
    """

    events: tuple[tuple[HistoryEntry, Event], ...]
    next_index: int
    first_time_ms: int
    is_last: bool


@dataclass(slots=True)
class _Part:
    """Consecutive entries of the history, with the image before the first one. The later images are replayed when needed.

    An image for each entry would take several times the memory of the entries, and more with each topic of the cluster.
    """

    before: Image
    entries: list[tuple[int, int, tuple[Record, ...] | Voters]] = field(default_factory=list)  # index, time, content
    records: int = 0

    @property
    def last_index(self) -> int:
        return self.entries[-1][0]

    def replayed(self) -> Iterator[HistoryEntry]:
        image = self.before
        for position, (index, time_ms, content) in enumerate(self.entries, start=1):
            yield HistoryEntry(index, time_ms, image, content)
            if position < len(self.entries) and not isinstance(content, Voters):  # only the last entry can be large
                image = _without_access(replay_all(image, content, index, time_ms))


class EventHistory:
    """A bounded buffer of the latest metadata log entries, from which cluster events are derived. The cluster view owns it."""

    def __init__(self) -> None:
        self._parts: deque[_Part] = deque()
        self._records = 0

    def on_image(self, old: Image, image: Image, records: tuple[Record, ...] | None) -> None:
        """Store the records of an applied entry, except those that cause no events.

        `records` None means that a snapshot has replaced the image. Then the history is cleared.
        """
        if records is None:
            self._parts.clear()
            self._records = 0
        elif shown := tuple(record for record in records if not isinstance(record, NO_EVENTS)):
            self._add(image.index, image.time_ms, old, shown)

    def on_voters(self, index: int, time_ms: int, image: Image, voters: Voters) -> None:
        self._add(index, time_ms, image, voters)

    def _add(self, index: int, time_ms: int, before: Image, content: tuple[Record, ...] | Voters) -> None:
        size = 1 if isinstance(content, Voters) else len(content)
        if not self._parts or self._parts[-1].records + size > RECORDS_KEPT_MAX // PARTS:
            self._parts.append(_Part(_without_access(before)))
        part = self._parts[-1]
        part.entries.append((index, time_ms, content))
        part.records += size
        self._records += size
        while self._records > RECORDS_KEPT_MAX and len(self._parts) > 1:
            self._records -= self._parts.popleft().records

    def page(self, from_index: int) -> Page:
        """Return one page of events, from the log entries at and after `from_index`."""
        first_time_ms = self._parts[0].entries[0][1] if self._parts else 0
        events: list[tuple[HistoryEntry, Event]] = []
        for entry in chain.from_iterable(part.replayed() for part in self._parts if part.last_index >= from_index):
            if entry.index >= from_index:
                if len(events) >= EVENTS_PER_PAGE:
                    return Page(tuple(events), entry.index, first_time_ms, is_last=False)
                events += [(entry, event) for event in events_of(entry)]
        next_index = self._parts[-1].last_index + 1 if self._parts else from_index
        return Page(tuple(events), max(next_index, from_index), first_time_ms, is_last=True)


def _without_access(image: Image) -> Image:
    """Return the image without access data and receipts, so that the history keeps no deleted tokens, users and replies.

    It keeps no old versions of the index either, which events do not need.
    """
    return replace(image, access=NO_ACCESS, receipts=Receipts(), replica_index=NO_INDEX)


def events_of(entry: HistoryEntry) -> Iterator[Event]:
    """Yield the events that describe what one entry of the metadata log changed."""
    if isinstance(entry.content, Voters):
        yield from _voter_events(entry.content)
        return
    image = entry.before
    records = entry.content
    restarted = {record.node_id for record in records if isinstance(record, BrokerRecord)}
    for record in islice(records, RECORDS_PER_ENTRY_MAX):
        before, image = image, replay(image, record)
        yield from _record_events(record, before, image, restarted)
    if len(records) > RECORDS_PER_ENTRY_MAX:
        rest = Counter(type(record) is PartitionChange for record in records[RECORDS_PER_ENTRY_MAX:])
        yield Event("leader" if rest[True] else "topic", f"{counted(rest.total(), 'more change')} in the same decision")


def _voter_events(voters: Voters) -> Iterator[Event]:
    for node in sorted({*voters.after} - {*voters.before}):
        yield Event("voters", f"node {node} became a voter of the metadata quorum", node=node)
    for node in sorted({*voters.before} - {*voters.after}):
        yield Event("voters", f"node {node} is no voter of the metadata quorum any more", node=node)
    for node, address in voters.moved:
        yield Event("voters", f"voter {node} is reached at {address}", node=node)


def _record_events(record: Record, before: Image, image: Image, restarted: set[NodeId]) -> Iterator[Event]:
    match record:
        case BrokerRecord() | BrokerChange() | UnregisterBroker():
            yield from _node_events(record, before)
        case ProbationRecord(node_id=node, evidence=evidence):
            yield (
                Event("node", "on probation", str(evidence), node=node) if evidence else Event("node", "off probation", node=node)
            )
        case LinksRecord(links=links):
            yield from _link_events(before.links, links)
        case TopicRecord(name=name):
            yield Event("topic", "created", topic=name)
        case RemoveTopic(topic_id=topic_id):
            yield Event("topic", "deleted", topic=before.topic_names[topic_id])
        case PartitionRecord(state=state):
            replicas = _listed(state.replicas)
            yield Event("topic", f"created on {replicas}", topic=image.topic_names[state.topic_id], partition=state.partition)
        case PartitionChange(topic_id=topic_id, partition=partition):
            topic = image.topic_names[topic_id]
            old, new = (version.topics[topic].partitions[partition] for version in (before, image))
            yield from _partition_events(topic, old, new, _Reasons(image, restarted))
        case ConfigRecord():
            yield from _setting_events(record, before, image)
        case StandbyRecord(standby_id=standby_id, standby=standby):
            earlier = before.standbys.get(standby_id)
            if standby is not None and (earlier is None or earlier.state is not standby.state):
                effect = "this cluster is fenced" if standby.state.fences else ""
                yield Event("setting", f"standby {standby.mirror}: {standby.state}", effect)
        case TruncationRecord(topic_id=topic_id):
            yield Event("topic", "truncated", "its mirror's source lacks the last records", topic=image.topic_names[topic_id])
        case LevelRecord(level=level):
            yield Event("setting", f"level {level} of {FEATURE} after {before.level}")
        case _:
            pass  # NO_EVENTS


def _node_events(record: BrokerRecord | BrokerChange | UnregisterBroker, before: Image) -> Iterator[Event]:
    node = record.node_id
    previous = before.brokers.get(record.node_id)
    if isinstance(record, UnregisterBroker):
        yield Event("node", "removed from the cluster", node=node)
    elif isinstance(record, BrokerRecord):
        has_new_disk = previous is not None and previous.storage_id != record.storage_id
        reason = "with another disk" if has_new_disk else "for the first time" if previous is None else "after a restart"
        yield Event("node", f"registered at {record.peer.address}", reason, node=node)
    elif previous is not None:
        if record.in_shutdown and not previous.in_shutdown:
            yield Event("node", "shuts down", node=node)
        if record.fenced != previous.fenced:
            reason = "it has stopped" if previous.in_shutdown else "its process has ended, or it was silent"
            yield Event("node", "fenced", reason, node=node) if record.fenced else Event("node", "in service", node=node)


def _link_events(old: Links, new: Links) -> Iterator[Event]:
    old_ends, new_ends = ({(link.source, link.target) for link in links.broken} for links in (old, new))
    for link in new.broken:
        if (link.source, link.target) not in old_ends:
            yield Event("node", f"cannot reach node {link.target} at {link.address}", link.cause, node=link.source)
    for source, target in sorted(old_ends - new_ends):
        yield Event("node", f"link to node {target} no longer counts as broken", "it works, or one end is down", node=source)


def _setting_events(record: ConfigRecord, before: Image, image: Image) -> Iterator[Event]:
    if record.key in NODE_LISTS:
        listed, verb = (
            (decommissioned_nodes, "decommissioned") if record.key == DECOMMISSIONED_NODES else (drained_nodes, "drained")
        )
        for node in sorted(listed(before) ^ listed(image)):
            yield Event("node", verb if node in listed(image) else f"no longer {verb}", node=node)
        return
    value = "deleted" if record.value is None else f"= {record.value}" if record.key in SHOWN_KEYS else "changed"
    is_topic = record.kind == "topic"
    prefix = (
        "" if is_topic else "all nodes: " if record.kind == "broker" and not record.name else f"{record.kind} {record.name}: "
    )
    yield Event("setting", f"{prefix}{record.key} {value}", topic=record.name if is_topic else None)


# --- partitions


class _Reasons(Value, frozen=True):
    """The facts that explain a partition's change: the image after it, and the nodes that registered in the same entry."""

    image: Image
    restarted: set[NodeId]

    def of_absence(self, node: NodeId) -> str:
        """Return why a node is out of service (restarted, fenced, stopping, cut off or slow), or an empty string."""
        broker = self.image.brokers.get(node)
        if node in self.restarted:
            return f"node {node} has restarted"
        if broker is None or broker.fenced:
            return f"node {node} is fenced"
        if broker.in_shutdown:
            return f"node {node} shuts down"
        if any(node in (link.source, link.target) for link in self.image.links.broken):
            return f"node {node} has a broken link"
        return f"node {node} is slow" if broker.probation is not None else ""


def _partition_events(topic: str, old: PartitionState, new: PartitionState, reasons: _Reasons) -> Iterator[Event]:
    def event(kind: str, what: str, reason: str = "", node: NodeId | None = None) -> Event:
        return Event(kind, what, reason, topic, new.partition, node)

    if new.is_moving and (new.adding, new.removing) != (old.adding, old.removing):
        yield event("move", f"begun from {_listed(new.original)} to {_listed(new.target)}")
    elif old.is_moving and not new.is_moving:
        is_done = set(new.replicas) == set(old.target)
        yield event("move", f"{'ended' if is_done else 'cancelled'}, replicas are {_listed(new.replicas)}")
    if new.leader != old.leader:
        leader = "no leader" if new.leader == NO_LEADER else f"leader {new.leader}"
        after = "" if old.leader == NO_LEADER else f" after {old.leader}"
        yield event(
            "leader", leader + after, _reason_of_leader(old, new, reasons), None if new.leader == NO_LEADER else new.leader
        )
    if new.isr != old.isr:
        yield event("in-sync", f"{_listed(new.isr)} instead of {_listed(old.isr)}", _reason_of_isr(old, new, reasons))


def _reason_of_leader(old: PartitionState, new: PartitionState, reasons: _Reasons) -> str:
    if new.leader != NO_LEADER and new.leader not in {*old.isr, *old.elr}:
        return "unclean: no complete replica is live, and records can be lost"
    if old.leader == NO_LEADER:
        return f"node {new.leader} has every committed record and is live again"
    if old.leader not in new.replicas:
        return f"the replica of node {old.leader} moved away"
    if absence := reasons.of_absence(old.leader):
        return absence
    if old.leader in drained_nodes(reasons.image):
        return f"node {old.leader} is drained"
    if old.leader in new.elr and new.leader in old.elr:
        return f"node {new.leader} has a longer log"
    if new.leader == NO_LEADER and any(map(reasons.image.is_live, (*new.isr, *new.elr))):
        return f"the log of node {old.leader} lacks committed records"
    if old.leader not in new.isr:
        return _withdrawal(old.leader)
    return "it is the preferred leader" if new.leader == new.replicas[0] else "to spread the leaders evenly"


def _withdrawal(leader: int) -> str:
    """Return why a live leader has left the ISR. The records of both causes are the same."""
    return f"the disk of node {leader} is full, or its replica is damaged"


def _reason_of_isr(old: PartitionState, new: PartitionState, reasons: _Reasons) -> str:
    parts = []
    for node in sorted({*old.isr} - {*new.isr}):
        moved = "" if node in new.replicas else f"the replica of node {node} moved away"
        own_cause = _withdrawal(node) if node == old.leader else f"node {node} fell behind"
        parts.append(moved or reasons.of_absence(node) or own_cause)
    parts += [f"node {node} has caught up" for node in sorted({*new.isr} - {*old.isr})]
    return ", ".join(parts)


def _listed(nodes: tuple[NodeId, ...]) -> str:
    return ", ".join(map(str, nodes)) or "none"
