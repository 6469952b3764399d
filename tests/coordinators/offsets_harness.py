"""Sends offset requests to one shard of the group coordinator, and collects the records that it logs."""

from typing import Any

from quorumlog.coordinators.groups.codec import Record, decode_record
from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import Body, GroupRequest
from quorumlog.metadata.configs.group import GroupConfig
from quorumlog.metadata.image import Image
from quorumlog.wire.codec import decode_request, decode_response, encode_request, encode_response
from quorumlog.wire.errors import ErrorCode

from .consumer_stage import image_of, topic_id

OFFSET_COMMIT, JOIN_GROUP, SYNC_GROUP, OFFSET_DELETE = 8, 11, 14, 47
WALL_MS = 1_700_000_000_000
NOBODY: Body = {"generation_id_or_member_epoch": -1, "member_id": ""}


class OffsetsHarness:
    """A harness that sends encoded offset requests to a group coordinator shard. `log` has the decoded records."""

    def __init__(self, **config: Any) -> None:
        self.config = GroupConfig(group_initial_rebalance_delay_ms=0, **config)
        self.image = image_of({"t": 3, "u": 1})
        self.now = 0.0
        self.log: list[Record] = []
        self._bytes: list[tuple[bytes, bytes | None]] = []
        self.shard = self._new_shard()
        self._take(self.shard.on_loaded(self.image, self.now, WALL_MS))

    def _new_shard(self) -> GroupShard:
        return GroupShard(self.image, config_of=lambda _: self.config, new_uuid=lambda: topic_id("unused"))

    @property
    def wall_ms(self) -> int:
        return WALL_MS + int(self.now * 1000)

    def reload(self) -> None:
        """Replace the shard with a new one that is rebuilt from the log."""
        self.shard = self._new_shard()
        for key, value in self._bytes:
            self.shard.replay(key, value)
        self._take(self.shard.on_loaded(self.image, self.now, self.wall_ms))

    def commit(self, topics: Body, version: int = 8, group: str = "g", **fields: Any) -> list[tuple[str, int, str]]:
        """Send an OffsetCommit, and return (topic, partition, error name) for each partition.

        `topics` is {topic: {partition: offset or (offset, metadata)}}.
        """
        body = {"group_id": group, **NOBODY, "topics": [_topic(name, parts, version) for name, parts in topics.items()], **fields}
        answer = self._ask(OFFSET_COMMIT, version, body, lambda request: self.shard.commit(request, self.now, self.wall_ms))
        return [
            (topic.name or str(topic.topic_id), partition.partition_index, ErrorCode(partition.error_code).name)
            for topic in answer.topics
            for partition in topic.partitions
        ]

    def fetch(self, topics: dict[str, list[int]] | None, group: str = "g", version: int = 9) -> dict[tuple[str, int], Any]:
        """Send an OffsetFetch, and return (offset, leader epoch, metadata) or an error name by topic and partition."""
        body: dict[str, Any] = {"group_id": group, "topics": None, "member_id": None, "member_epoch": -1}
        if topics is not None:
            body["topics"] = [
                {"name": name, "topic_id": topic_id(name), "partition_indexes": parts} for name, parts in topics.items()
            ]
        message = decode_request(9, version, encode_request(9, version, {"groups": [body]})).groups[0]
        result = self.shard.fetch_offsets(GroupRequest(1, version, message), self.now)
        frame = encode_response(9, version, {"groups": [result.replies[0].body]})
        (answer,) = decode_response(9, version, frame).groups
        return {
            (topic.name or str(topic.topic_id), partition.partition_index): _seen(partition)
            for topic in answer.topics
            for partition in topic.partitions
        }

    def delete(self, topics: dict[str, list[int]]) -> list[tuple[str, int, str]]:
        named = [{"name": name, "partitions": [{"partition_index": index} for index in parts]} for name, parts in topics.items()]
        body = {"group_id": "g", "topics": named}
        answer = self._ask(OFFSET_DELETE, 0, body, lambda request: self.shard.delete_offsets(request, self.now))
        return [
            (t.name, partition.partition_index, ErrorCode(partition.error_code).name)
            for t in answer.topics
            for partition in t.partitions
        ]

    def join(self, *topics: str, protocol_type: str = "consumer", session_timeout_ms: int = 10_000) -> str:
        """Join and sync one classic member, so that the group is stable, and return the member id."""
        metadata = b"\0\0" + len(topics).to_bytes(4, "big") + b"".join(len(t).to_bytes(2, "big") + t.encode() for t in topics)
        body = {
            "group_id": "g",
            "session_timeout_ms": session_timeout_ms,
            "rebalance_timeout_ms": 10_000,
            "member_id": "",
            "protocol_type": protocol_type,
            "protocols": [{"name": "range", "metadata": metadata}],
        }
        joined = self._ask(JOIN_GROUP, 3, body, lambda request: self.shard.join(request, self.now, self.wall_ms))
        sync = {"group_id": "g", "generation_id": joined.generation_id, "member_id": joined.member_id, "assignments": []}
        self._ask(SYNC_GROUP, 2, sync, lambda request: self.shard.sync(request, self.now, self.wall_ms))
        return str(joined.member_id)

    def pass_time(self, seconds: float) -> None:
        """Advance the clock by `seconds`, and fire each of the shard's timers at its deadline."""
        end = self.now + seconds
        while (at := self.shard.next_deadline()) <= end:
            self.now = max(self.now, at)
            self._take(self.shard.tick(self.now, self.wall_ms))
        self.now = end

    def show(self, image: Image, *deleted: str) -> None:
        self.image = image
        self._take(self.shard.on_image(image, self.now, deleted=deleted))

    def _ask(self, api_key: int, version: int, body: Body, operation: Any) -> Any:
        message = decode_request(api_key, version, encode_request(api_key, version, body))
        result = operation(GroupRequest(1, version, message, "client", "/10.0.0.1"))
        self._take(result)
        if not result.replies:
            result = self.shard.tick(self.now, self.wall_ms)
            self._take(result)
        return decode_response(api_key, version, encode_response(api_key, version, result.replies[0].body))

    def _take(self, result: Any) -> None:
        for record in result.records:
            decoded = decode_record(record.key, record.value)
            assert decoded is not None
            self.log.append(decoded)
            self._bytes.append((record.key, record.value))


def _seen(one: Any) -> Any:
    return ErrorCode(one.error_code).name if one.error_code else (one.committed_offset, one.committed_leader_epoch, one.metadata)


def _topic(name: str, partitions: Body, version: int) -> Body:
    items = []
    for index, given in partitions.items():
        offset, metadata = given if isinstance(given, tuple) else (given, None)
        entry = {"partition_index": index, "committed_offset": offset, "committed_metadata": metadata}
        items.append(entry | ({"committed_leader_epoch": 4} if version >= 6 else {}))
    return {"name": name, "topic_id": topic_id(name), "partitions": items}
