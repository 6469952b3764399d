"""One group with its members, its partitions and their lag, as `groups describe` and `groups explain` need it."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import metadata
from quorumlog.cli.groups.lags import Logs, Place, partition_row, places_read, read_logs
from quorumlog.cli.groups.lookup import find_group
from quorumlog.cli.groups.offsets import committed_offsets


@dataclass(frozen=True, slots=True)
class Description:
    """`shown` is what `groups describe` prints."""

    shown: dict[str, Any]
    logs: Logs
    topics: Mapping[str, Any]


def describe_group(client: AdminClient, servers: Servers, group: str) -> Description:
    """Raises ClickException if there is no such group."""
    found = find_group(client, group)
    owners, committed = owners_in(found.members), committed_offsets(servers, group)
    topics = metadata(client).topics
    places = places_read({*owners, *committed}, topics)
    logs = read_logs(client, places, topics)
    partitions = [partition_row(place, committed, logs, owners) for place in places]
    shown = {
        "group": group,
        "state": found.state.name.lower(),
        "type": found.type.name.lower(),
        "assignor": found.partition_assignor,
        "coordinator": found.coordinator.id if found.coordinator is not None else None,
        "lag": sum(row["lag"] or 0 for row in partitions),
        "members": sorted((_member_row(member) for member in found.members), key=lambda row: str(row["member"])),
        "partitions": partitions,
    }
    return Description(shown, logs, topics)


def owners_in(members: Iterable[Any]) -> dict[Place, str]:
    """The member of each assigned partition."""
    return {(tp.topic, tp.partition): member.member_id for member in members for tp in _assigned(member)}


def _assigned(member: Any) -> Sequence[TopicPartition]:
    return member.assignment.topic_partitions if member.assignment else ()


def _member_row(member: Any) -> dict[str, Any]:
    return {
        "member": member.member_id,
        "instance": member.group_instance_id,
        "client": member.client_id,
        "host": member.host,
        "assigned": [f"{topic}:{number}" for topic, number in sorted((tp.topic, tp.partition) for tp in _assigned(member))],
    }
