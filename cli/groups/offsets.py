"""What a group has committed, read and written without being a member."""

from collections.abc import Mapping, Sequence
from typing import Any

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.python_client import with_retries

Offsets = Mapping[tuple[str, int], int]  # of partitions


def committed_offsets(bootstrap_servers: Servers, group: str) -> dict[tuple[str, int], int]:
    """Where something is committed; empty for a group that nobody knows. Raises ClickException."""
    from kafka.errors import GroupIdNotFoundError

    def read(client: Any) -> dict[tuple[str, int], int]:
        try:
            found = client.list_group_offsets(group)[group]
        except GroupIdNotFoundError:
            return {}
        return {(place.topic, place.partition): one.offset for place, one in found.items() if one.offset >= 0}

    return with_retries(bootstrap_servers, read)


def committed_by_each(bootstrap_servers: Servers, groups: Sequence[str]) -> dict[str, dict[tuple[str, int], int]]:
    """The same of many groups, with one request to each coordinator. Empty for a group that this client may not see."""
    found = commits_of_each(bootstrap_servers, groups)
    return {group: {place: offset for place, (offset, _) in commits.items()} for group, commits in found.items()}


def commits_of_each(bootstrap_servers: Servers, groups: Sequence[str]) -> dict[str, dict[tuple[str, int], tuple[int, str]]]:
    """As `committed_by_each`, with the metadata of each offset."""
    from kafka.errors import KafkaError

    def read_one(client: Any, group: str) -> Any:
        try:
            return client.list_group_offsets(group)[group]
        except KafkaError as error:
            if error.retriable:
                raise
            return {}

    def read(client: Any) -> dict[str, Any]:
        try:
            found: dict[str, Any] = client.list_group_offsets(list(groups))
        except KafkaError as error:
            if error.retriable:
                raise
            return {group: read_one(client, group) for group in groups}  # one of them was deleted meanwhile
        return found

    found = with_retries(bootstrap_servers, read) if groups else {}
    return {
        group: {
            (place.topic, place.partition): (one.offset, one.metadata or "")
            for place, one in found.get(group, {}).items()
            if one.offset >= 0
        }
        for group in groups
    }


def commit_offsets(
    bootstrap_servers: Servers, group: str, offsets: Offsets, metadata: Mapping[tuple[str, int], str] | None = None
) -> None:
    """Raises ClickException, naming the partitions that were refused."""
    from kafka import TopicPartition
    from kafka.structs import OffsetAndMetadata

    wanted = {
        TopicPartition(*place): OffsetAndMetadata(offset, (metadata or {}).get(place, ""), -1)
        for place, offset in offsets.items()
    }

    def commit(client: Any) -> None:
        errors = {place: error for place, error in client.alter_group_offsets(group, wanted).items() if error.errno}
        for error in errors.values():
            if error.retriable:
                raise error
        if errors:
            refused = [f"{place.topic}:{place.partition}: {error.description}" for place, error in sorted(errors.items())]
            raise click.ClickException("; ".join(refused))

    with_retries(bootstrap_servers, commit)
