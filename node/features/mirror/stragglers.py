"""Finds the clients that still use a mirror's source: groups with members, and records that arrived after the promotion."""

from collections import defaultdict
from collections.abc import Collection, Mapping
from typing import NamedTuple

from quorumlog.coordinators.groups.share.group import SHARE
from quorumlog.metadata.configs.mirror import ENDED, REPORT, unpack_report
from quorumlog.metadata.configs.setting import split_list
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.ids import NO_TOPIC_ID, Offset, TopicPartition
from quorumlog.wire.lineage import STILL_COPIED, Ancestry, Fork
from quorumlog.wire.pairs import Surplus
from quorumlog.wire.reports import LINEAGE, MirrorProgressReport
from quorumlog.wire.values import Value
from quorumlog.wire.wording import join_limited

from .cycle import SourceGroup, SyncCycle
from .offsets import ConsumerOffsets, SharePositions
from .source import SourceError, check
from .topics import TOPIC, forks_of

WITHOUT_MEMBERS = ("Empty", "Dead")
LATEST = -1  # as a timestamp in ListOffsets


class ReportedPartitions(Value, frozen=True):
    """The fields of a mirror's final report that say what it has copied."""

    partitions: list[MirrorProgressReport]
    is_shortened: bool = False


class Promoted(NamedTuple):
    """The topics that this cluster has taken over from a mirror's source, each with the offsets at which it did."""

    forks: dict[str, Fork]
    are_taken_back: bool = False  # none is left, because the source has taken over again


async def find_members(cycle: SyncCycle, topics: Collection[str]) -> dict[str, list[str]]:
    """Return the selected groups that have members at the source, each with those of `topics` in which it has a position.

    Raises SourceError.
    """
    groups = await cycle.groups() if cycle.config.groups_pattern and topics else {}
    if cycle.problems:
        raise SourceError(cycle.problems[0])
    members = {}
    for group_id, group in sorted(groups.items()):
        if await _has_members(cycle, group_id, group):
            positions = SharePositions() if group.protocol_type == SHARE else ConsumerOffsets()
            offsets = await positions.read_group(cycle, group_id, group, topics)
            if offsets:
                members[group_id] = sorted({position.topic for position in offsets})
    return members


async def _has_members(cycle: SyncCycle, group_id: str, group: SourceGroup) -> bool:
    if group.state:
        return group.state not in WITHOUT_MEMBERS
    response = await cycle.source.send(group.coordinator, OutgoingRequest(ApiKey.DESCRIBE_GROUPS, {"groups": [group_id]}))
    return any(described.members for described in response.groups)  # before Kafka 2.6, the list of groups has no states


async def promoted_topics(cycle: SyncCycle) -> Promoted:
    """Return the topics that this cluster has taken over from the source.

    A topic that the source copies from here by now, or has taken back, is left out. A standby has taken over all topics, so those
    that it has never got count from offset 0. Raises SourceError.
    """
    image = cycle.image
    source_topics = await cycle.source_topics()
    names = [name for name in cycle.config.select_topics(source_topics) if name not in image.mirrored]
    known = [name for name in names if name in image.topics]
    lineages = await cycle.settings(TOPIC, known, [LINEAGE.name]) if await cycle.is_source_quorumlog() else {}
    promoted = {}
    created_again = []
    is_following = has_taken_back = False
    for name in known:
        values = {entry.name: entry.value for entry in lineages[name].configs} if name in lineages else {}
        here = Ancestry(image.topics[name].topic_id, image.lineages.get(name, ()))
        there = Ancestry(source_topics[name].topic_id or NO_TOPIC_ID, forks_of(values))
        if there.is_copied:
            is_following = True
        elif there.has_taken_over_from(here):
            has_taken_back = True
        elif (fork := here.fork_from(there)) is not None:
            promoted[name] = fork
        elif here.forks:
            created_again.append(name)
    copied = _topics_at_end(cycle)
    if copied is None or is_following or has_taken_back:
        return Promoted(promoted, are_taken_back=has_taken_back and not promoted)
    never_copied = [*created_again, *(name for name in names if name not in copied)]
    return Promoted(dict.fromkeys(never_copied, Fork(NO_TOPIC_ID, False, (), ())) | promoted)


def _topics_at_end(cycle: SyncCycle) -> set[str] | None:
    """Return the topics that a standby had copied at its end, or None if that is not known or the mirror is no such standby."""
    config = cycle.config
    text = cycle.image.mirror_configs[cycle.mirror].get(REPORT)
    if not (config.standby and config.state == ENDED and text):
        return None
    try:
        report = unpack_report(text, ReportedPartitions)
    except ValueError:
        return None
    return None if report.is_shortened else {*(copy.topic for copy in report.partitions), *split_list(config.topics_ended)}


async def find_surplus(cycle: SyncCycle, promoted: Mapping[str, Fork]) -> Surplus:
    """Return the offsets that the source has beyond those at which these topics were promoted. Raises SourceError."""
    source_topics = await cycle.source_topics()
    ends = await _read_ends(cycle, [source_topics[name] for name in promoted])
    beyond = {
        tp: range(start, end)
        for tp, end in sorted(ends.items())
        if STILL_COPIED < (start := promoted[tp.topic].end(tp.partition)) < end
    }
    ranges = [f"{tp} from offset {offsets.start} to {offsets.stop - 1}" for tp, offsets in beyond.items()]
    return Surplus(sum(map(len, beyond.values())), join_limited(ranges, most=5))


async def _read_ends(cycle: SyncCycle, topics: list[Struct]) -> dict[TopicPartition, Offset]:
    """Request the high watermarks of these topics from the source's leaders. Raises SourceError unless all respond."""
    by_leader: defaultdict[int, defaultdict[str, list[int]]] = defaultdict(lambda: defaultdict(list))
    for topic in topics:
        for partition in topic.partitions:
            by_leader[partition.leader_id][topic.name].append(partition.partition_index)
    ends = {}
    for leader, led in sorted(by_leader.items()):
        if leader not in cycle.source.brokers:
            raise SourceError(f"a partition of topic {min(led)} has no leader at the source")
        wanted = [
            {"name": name, "partitions": [{"partition_index": number, "timestamp": LATEST} for number in numbers]}
            for name, numbers in led.items()
        ]
        request = OutgoingRequest(ApiKey.LIST_OFFSETS, {"replica_id": -1, "topics": wanted}, range(1, 1 << 15))
        for topic in (await cycle.source.send(cycle.source.brokers[leader], request)).topics:
            for partition in topic.partitions:
                tp = TopicPartition(topic.name, partition.partition_index)
                check(partition.error_code, f"the end of {tp}")
                ends[tp] = partition.offset
    return ends
