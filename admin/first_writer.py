"""Decides which of several processes was the first to register a key, with the deduplication of a topic.

The key is a record's idempotency key, and the writer its value. The leader acknowledges the first writer's record, also if it is
repeated, and refuses those of the others. A node of version 0.6 acknowledges all with the offset of the first record, whose value
names the winner. The result is the same after any retry, so a lost response leaves no doubt.
"""

import time

from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.event_ids import EVENT_ID, EVENT_SCOPE
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import Record, build_batch

from .client import Admin
from .errors import Refused
from .fetching import record_at
from .metadata import leader_of
from .producing import produce_batch


def is_first_writer(admin: Admin, topic: str, *, key: bytes, writer: bytes) -> bool:
    """Register `writer` for a key, and return whether no other writer has done that within the topic's deduplication window.

    Raises AdminError. The call can then be repeated.
    """
    partition = TopicPartition(topic, 0)
    headers = ((EVENT_ID.decode(), key), (EVENT_SCOPE.decode(), b""))  # with a scope, another value is refused
    batch = build_batch([Record(timestamp=int(time.time() * 1000), value=writer, headers=headers)])
    leader = leader_of(admin.transport, partition)
    try:
        original = record_at(admin, partition, produce_batch(admin.transport, partition, batch, leader=leader))
    except Refused as error:
        if error.code not in (ErrorCode.duplicate_resource, ErrorCode.offset_out_of_range):
            raise
        return False  # another writer was first, or retention has deleted the original, which was therefore old
    return original is not None and original.value == writer
