"""Reads the registry of a source whose schemas the mirror does not copy, so that a promotion can check whether it needs them."""

from functools import partial

from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC
from quorumlog.registry.state import RegistryState
from quorumlog.wire.batches import BatchError, whole_batches
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.pairs import SourceSchema, SourceSchemas
from quorumlog.wire.records.record import keys_and_values

from .cycle import SyncCycle
from .schema_ids import DECOMPRESSED_BYTES_MAX
from .source import SourceError, SourceRefusal, check

FETCH_BYTES = 4 << 20
BY_NAME = range(4, 13)  # later versions name a topic by its id


async def find_source_schemas(cycle: SyncCycle) -> SourceSchemas:
    """Return the schemas that would stay behind if the mirror's topics were promoted now. Raises SourceError."""
    if SCHEMAS_TOPIC in cycle.image.mirrored or SCHEMAS_TOPIC in cycle.image.lineages:
        return SourceSchemas()
    topic = (await cycle.source.topics([SCHEMAS_TOPIC]))[SCHEMAS_TOPIC]  # by name: a list omits what the user may not describe
    if topic.error_code == ErrorCode.unknown_topic_or_partition:
        return SourceSchemas()
    try:
        state = await _read_registry(cycle, topic)
    except SourceRefusal as refusal:
        if refusal.code != ErrorCode.topic_authorization_failed:
            raise
        return SourceSchemas(are_hidden=True)
    versions = (version for subject in sorted(state.subjects) for version in state.versions(subject, with_deleted=True))
    return SourceSchemas([SourceSchema(version.subject, version.id, version.schema.digest) for version in versions])


async def _read_registry(cycle: SyncCycle, topic: Struct) -> RegistryState:
    """Replay the source's `_schemas` up to its high watermark."""
    check(topic.error_code, SCHEMAS_TOPIC)
    leaders = {partition.partition_index: partition.leader_id for partition in topic.partitions}
    leader = cycle.source.brokers.get(leaders.get(0, -1))
    if leader is None:
        raise SourceError(f"{SCHEMAS_TOPIC} has no leader")
    state = RegistryState()
    offset = 0
    while True:
        response = await cycle.source.send(leader, _fetch_request(offset))
        check(response.error_code, SCHEMAS_TOPIC)
        fetched = response.responses[0].partitions[0]
        check(fetched.error_code, SCHEMAS_TOPIC)
        if fetched.records:
            state, offset = await cycle.parts.run_in_thread(partial(_replayed, state, offset, fetched.records))
        if not fetched.records or offset >= fetched.high_watermark:
            return state


def _fetch_request(offset: int) -> OutgoingRequest:
    partition = {"partition": 0, "fetch_offset": offset, "partition_max_bytes": FETCH_BYTES}
    body = {"replica_id": -1, "max_bytes": FETCH_BYTES, "topics": [{"topic": SCHEMAS_TOPIC, "partitions": [partition]}]}
    return OutgoingRequest(ApiKey.FETCH, body, BY_NAME)


def _replayed(state: RegistryState, offset: int, batches: bytes) -> tuple[RegistryState, int]:
    """Return the state and the next offset after these batches. Raises SourceError."""
    try:
        for header, batch in whole_batches(batches):
            if not header.is_control:
                for key, value in keys_and_values(batch, header, decompressed_bytes_max=DECOMPRESSED_BYTES_MAX):
                    state = state.replay(key or b"", value)
            offset = header.next_offset
    except BatchError as error:
        raise SourceError(f"{SCHEMAS_TOPIC} cannot be read: {error}") from error
    return state, offset
