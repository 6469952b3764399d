"""All groups of a cluster, each with its members and its lag, with as many requests as for one group."""

import time
from collections.abc import Mapping, Sequence
from contextlib import closing
from typing import Any

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import REQUEST_TIMEOUT_S, consumer, metadata
from quorumlog.cli.groups.description import owners_in
from quorumlog.cli.groups.lags import (
    ONE_RECORD,
    RESULT_TIMEOUT_S,
    first_unread,
    partition_row,
    places_read,
    read_logs,
    unread_offsets,
    waiting_s,
)
from quorumlog.cli.groups.offsets import Offsets, committed_by_each


def group_rows(client: AdminClient, servers: Servers, found: Sequence[Any], *, with_time: bool) -> list[dict[str, Any]]:
    """`found` are confluent_kafka's ConsumerGroupListings."""
    ids = sorted(one.group_id for one in found)
    listed = {one.group_id: one for one in found}
    described, committed = _described(client, ids), committed_by_each(servers, ids)
    topics = metadata(client).topics
    owners = {group: owners_in(described[group].members) if group in described else {} for group in ids}
    places = {group: places_read({*owners[group], *committed[group]}, topics) for group in ids}
    logs = read_logs(client, sorted({place for ones in places.values() for place in ones}), topics)
    partitions = {
        group: [partition_row(place, committed[group], logs, owners[group]) for place in places[group]] for group in ids
    }
    rows = [
        {
            "group": group,
            "type": listed[group].type.name.lower(),
            "state": listed[group].state.name.lower(),
            "members": len(described[group].members) if group in described else None,
            "lag": sum(row["lag"] or 0 for row in partitions[group]),
        }
        for group in ids
    ]
    if with_time:
        times = _times(servers, partitions, {group: unread_offsets(partitions[group], logs) for group in ids})
        rows = [row | {"waiting_s": times[row["group"]]} for row in rows]
    return rows


def _described(client: AdminClient, ids: Sequence[str]) -> dict[str, Any]:
    """Without groups of other kinds, such as those of Kafka Connect, and without those that were deleted meanwhile."""
    if not ids:
        return {}
    found = {}
    for group, future in client.describe_consumer_groups(list(ids), request_timeout=REQUEST_TIMEOUT_S).items():
        try:
            found[group] = future.result(RESULT_TIMEOUT_S)
        except KafkaException:
            continue
    return found


def _times(servers: Servers, partitions: Mapping[str, Any], unread: Mapping[str, Offsets]) -> dict[str, float | None]:
    with closing(consumer(servers, ONE_RECORD)) as reader:
        written = {group: first_unread(reader, offsets) for group, offsets in unread.items()}
    now_s = time.time()
    found = {group: waiting_s(rows, written[group], now_s) for group, rows in partitions.items()}
    return {group: None if seconds is None else round(seconds, 1) for group, seconds in found.items()}
