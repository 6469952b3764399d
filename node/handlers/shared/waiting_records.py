"""The delayed records of the partitions that this node leads, as settings of a topic, for clients that request them by name.

    quorumlog.delay.state            an object for each partition: how many records wait, and when the next is due
    quorumlog.delay.waiting:QUERY    a page of the records of one partition, in the order of delivery. It needs READ on the topic

QUERY is JSON: `partition`, and either `id` in hexadecimal digits, or `after`, the due time and offset of the last record seen.
"""

import json
from collections.abc import Sequence
from itertools import islice
from typing import Any

from quorumlog.metadata.configs.setting import ConfigDescription
from quorumlog.partitions.partition import Partition, Role
from quorumlog.partitions.schedules.entries import Item
from quorumlog.partitions.schedules.headers import key_of
from quorumlog.partitions.schedules.table import Table
from quorumlog.security.client import Client
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.delays import ID_BYTES_MAX, STATE, WAITING
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition

from ...kafka.authorization import not_permitted
from ...kafka.services import RecordServices
from .states import list_state

PAGE_RECORDS, PAGE_BYTES = 500, 4 << 20  # read from the store for one request
KEY_BYTES_MAX = 200
TIME_MAX = 1 << 61


def waiting_records(services: RecordServices, client: Client, topic: str, names: Sequence[str]) -> list[ConfigDescription]:
    """Raises ClusterError. Only the first query is answered."""
    entries = []
    if STATE in names:
        led = [one for tp, one in services.replicas.partitions.items() if tp.topic == topic and one.role is Role.LEADER]
        entries += list_state(STATE, [_state(services, one) for one in led])
    if (name := next((name for name in names if name.startswith(f"{WAITING}:")), None)) is not None:
        if services.authorizer.is_enforced and services.authorizer.refuses(client, Operation.READ, ResourceType.TOPIC, topic):
            raise not_permitted(client, Operation.READ, ResourceType.TOPIC)
        entries += list_state(name, _page(services, topic, name.partition(":")[2]))
    return entries


def _table(services: RecordServices, partition: Partition) -> Table | None:
    """None if the partition has no delayed records. Raises a ClusterError that may pass."""
    partition.status.check_leads()
    partition.status.check_sound()
    runner = services.schedules.runners.get(partition)
    if runner is not None and not runner.is_current:
        raise ClusterError(ErrorCode.leader_not_available, f"{partition.tp}: its leader is loading the delayed records")
    return None if runner is None else runner.schedule.table


def _state(services: RecordServices, partition: Partition) -> dict[str, Any]:
    table = _table(services, partition)
    return {
        "partition": partition.tp.partition,
        "waiting": 0 if table is None else table.count,
        "bytes": 0 if table is None else table.size,
        "next_due_ms": None if table is None else table.next_due_ms(),
        "now_ms": services.schedules.clocks.latest_ms(),
    }


def _page(services: RecordServices, topic: str, text: str) -> list[dict[str, Any]]:
    try:
        query = json.loads(text)
        number, name = int(query["partition"]), bytes.fromhex(query.get("id", ""))
        due_ms, offset = map(int, query.get("after", (0, -1)))
        if len(name) > ID_BYTES_MAX or not (0 <= due_ms < TIME_MAX and -1 <= offset < TIME_MAX):
            raise ValueError("a value is out of range")
    except (ValueError, TypeError, KeyError, AttributeError, OverflowError, RecursionError) as error:
        raise ClusterError(ErrorCode.invalid_request, f"the query of {WAITING} is not valid: {error!r}") from None
    table = _table(services, services.replicas.get(TopicPartition(topic, number), services.image))
    if table is None:
        return []
    page, size = [], 0
    for item in islice(table.by_id(name, after=offset) if name else table.by_time((due_ms, offset)), PAGE_RECORDS):
        page.append(_described(item))
        if (size := size + len(item.body)) > PAGE_BYTES:
            break
    return page


def _described(item: Item) -> dict[str, Any]:
    key = key_of(item)
    shown = None if key is None else key[:KEY_BYTES_MAX].hex()
    return {"offset": item.origin, "due_ms": item.due_ms, "id": item.id.hex(), "key": shown, "bytes": len(item.body)}
