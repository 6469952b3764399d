"""Builds the response to a StreamsGroupHeartbeat, and a group's entry in the response to StreamsGroupDescribe."""

from collections.abc import Iterable, Iterator, Mapping

from quorumlog.metadata.configs.group import GroupConfig
from quorumlog.metadata.image import Image
from quorumlog.wire import requests
from quorumlog.wire.wording import join_limited

from ...results import Body, GroupRequest
from . import assignor
from .endpoints import endpoints_of
from .group import Member, StreamsGroup
from .partitioning import partitioning_of
from .statuses import Status, StatusCode
from .tasks import NO_TASKS, Task, tasks_body
from .topology import InternalTopic, Pairs

TOPICS_TO_CREATE = "topics_to_create"  # a key of the reply that is meant for the handler, which removes it
ACCEPTABLE_RECOVERY_LAG = 10_000  # Kafka's default. It concerns only warm-up tasks
CLIENT_TAGS_VERSION = TASK_OFFSETS_VERSION = 1


def plain_response(request: GroupRequest[requests.StreamsGroupHeartbeat], epoch: int, config: GroupConfig) -> Body:
    """Return the fields that each successful heartbeat gets, also that of a leaving member."""
    reports_offsets = request.version >= TASK_OFFSETS_VERSION
    return {
        "member_id": request.message.member_id,
        "member_epoch": epoch,
        "heartbeat_interval_ms": config.group_streams_heartbeat_interval_ms,
        "task_offset_interval_ms": config.group_streams_task_offset_interval_ms if reports_offsets else 0,
        "acceptable_recovery_lag": ACCEPTABLE_RECOVERY_LAG,
        "acceptable_recovery_lag_legacy": 0,  # of version 0, whose members report no offsets
        "status": [],
        "endpoint_information_epoch": 0,
        "partitions_by_user_endpoint": None,
    }


def heartbeat_response(
    group: StreamsGroup, member: Member, request: GroupRequest[requests.StreamsGroupHeartbeat], config: GroupConfig
) -> Body:
    """Return the response for a member that joins or stays, without its tasks."""
    body = plain_response(request, member.current.epoch, config)
    if group.is_stale(member):  # the group's topics are not those for which its permissions were checked
        detail = f"the group runs topology epoch {group.topology.epoch}, so this member gets no tasks: upgrade the application"
        statuses = [Status(StatusCode.STALE_TOPOLOGY, detail)]
    else:
        statuses = list(_assignment_statuses(group, member, request.version, config))
        body["endpoint_information_epoch"], endpoints = endpoints_of(group)
        if body["endpoint_information_epoch"] != request.message.endpoint_information_epoch:
            body["partitions_by_user_endpoint"] = endpoints
        if missing_topics := group.derived.partitioning.missing_topics:
            body[TOPICS_TO_CREATE] = missing_topics
    if requester := group.metadata.shutdown_by:
        detail = f"member {requester} has requested that all instances stop; start none until the group is empty"
        statuses.append(Status(StatusCode.SHUTDOWN_APPLICATION, detail))
    return body | {"status": [status._asdict() for status in statuses]}


def _assignment_statuses(group: StreamsGroup, member: Member, version: int, config: GroupConfig) -> Iterator[Status]:
    if group.target_epoch < group.metadata.epoch and member.member_id not in group.targets:
        yield Status(StatusCode.ASSIGNMENT_DELAYED, "the assignment waits for more members to join")
    if problem := group.derived.partitioning.problem:
        yield problem
    tags = dict(member.profile.client_tags)
    missing = [f"client.tag.{name[:100]}" for name in config.group_streams_rack_aware_assignment_tags if name not in tags]
    if missing and version >= CLIENT_TAGS_VERSION:
        yield Status(StatusCode.MISSING_CLIENT_TAGS, f"the group places standby tasks by tags: set {join_limited(missing)}")


def describe_streams_group(group: StreamsGroup, image: Image) -> Body:
    counts = partitioning_of(group.topology, image).partition_counts
    subtopologies = [
        {
            "subtopology_id": part.subtopology_id,
            "source_topics": sorted(part.sources),
            "repartition_sink_topics": part.repartition_sinks,
            "state_changelog_topics": _topics(part.changelogs, counts),
            "repartition_source_topics": _topics(part.repartition_sources, counts),
        }
        for part in group.topology.subtopologies
    ]
    return {
        "group_id": group.group_id,
        "group_state": group.state_name,
        "group_epoch": group.metadata.epoch,
        "assignment_epoch": group.target_epoch,
        "assignor_name": assignor.NAME,
        "topology": {"epoch": group.topology.epoch, "subtopologies": subtopologies},
        "members": [_described_member(group, member) for _, member in sorted(group.members.items())],
    }


def _described_member(group: StreamsGroup, member: Member) -> Body:
    profile = member.profile
    return {
        "member_id": member.member_id,
        "member_epoch": member.current.epoch,
        "instance_id": profile.instance_id,
        "rack_id": profile.rack_id,
        "client_id": profile.client_id,
        "client_host": profile.client_host,
        "topology_epoch": profile.topology_epoch,
        "process_id": profile.process_id,
        "user_endpoint": profile.endpoint and {"host": profile.endpoint[0], "port": profile.endpoint[1]},
        "client_tags": _pairs(profile.client_tags),
        "task_offsets": _offsets(member.task_offsets),
        "task_end_offsets": _offsets(member.task_end_offsets),
        "assignment": tasks_body(member.current.held),
        "target_assignment": tasks_body(group.targets.get(member.member_id, NO_TASKS)),
        "is_classic": False,
    }


def _topics(topics: Iterable[InternalTopic], counts: Mapping[str, int]) -> list[Body]:
    return [
        {
            "name": topic.name,
            "partitions": counts.get(topic.name, topic.partitions),
            "replication_factor": topic.replication_factor,
            "topic_configs": _pairs(topic.configs),
        }
        for topic in topics
    ]


def _pairs(pairs: Pairs) -> list[Body]:
    return [{"key": key, "value": value} for key, value in pairs]


def _offsets(offsets: Mapping[Task, int]) -> list[Body]:
    return [{"subtopology_id": name, "partition": index, "offset": offset} for (name, index), offset in sorted(offsets.items())]
