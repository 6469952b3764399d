"""The harness for offsets that are committed in transactions."""

from typing import Any

from quorumlog.coordinators.results import Body, GroupRequest, TransactionalWriter
from quorumlog.wire.codec import decode_request, encode_request
from tests.coordinators.offsets_harness import OffsetsHarness


class TransactionalOffsetsHarness(OffsetsHarness):
    """A group coordinator harness that also logs and replays transactional offset commits and their markers."""

    def commit_as(self, producer_id: int, topics: Body, **fields: Any) -> list[tuple[str, int, str]]:
        body = {
            "transactional_id": f"x{producer_id}",
            "group_id": "g",
            "producer_id": producer_id,
            "producer_epoch": 0,
            "topics": [
                {
                    "name": name,
                    "partitions": [
                        {"partition_index": index, "committed_offset": offset, "committed_leader_epoch": 4}
                        for index, offset in parts.items()
                    ],
                }
                for name, parts in topics.items()
            ],
            **fields,
        }
        message = decode_request(28, 3, encode_request(28, 3, body))
        writer = TransactionalWriter(producer_id, 0, None)
        result = self.shard.commit_in_transaction(GroupRequest(1, 3, message), writer, self.wall_ms)
        assert result.writer is writer or not result.records
        self.events += [(producer_id, record) for record in result.records]
        return [
            (topic["name"], partition["partition_index"], partition["error_code"].name)
            for topic in result.replies[0].body["topics"]
            for partition in topic["partitions"]
        ]

    def end(self, producer_id: int, *, commit: bool) -> None:
        self.events.append((producer_id, commit))
        self.shard.replay_end(producer_id, is_commit=commit)

    def stable(self, topics: dict[str, list[int]] | None, group: str = "g") -> list[str]:
        """Fetch offsets with `require_stable`, and return each partition's error name."""
        named = topics and [{"name": name, "partition_indexes": parts} for name, parts in topics.items()]
        body = {"group_id": group, "topics": named, "member_id": None, "member_epoch": -1}
        message = decode_request(9, 9, encode_request(9, 9, {"groups": [body], "require_stable": True})).groups[0]
        result = self.shard.fetch_offsets(GroupRequest(1, 9, message), self.now, requires_stable=True)
        return [partition["error_code"].name for topic in result.replies[0].body["topics"] for partition in topic["partitions"]]

    def _take(self, result: Any) -> None:
        self.events = [*getattr(self, "events", []), *((-1, record) for record in result.records)]
        super()._take(result)

    def reload(self) -> None:
        """Replace the shard with a new one that replays all records and transaction markers in order."""
        events, self.events = self.events, []
        self.shard = self._new_shard()
        for producer_id, event in events:
            if isinstance(event, bool):
                self.shard.replay_end(producer_id, is_commit=event)
            elif producer_id < 0:
                self.shard.replay(event.key, event.value)
            else:
                self.shard.replay_for(producer_id, event.key, event.value)
        self._take(self.shard.on_loaded(self.image, self.now, self.wall_ms))
        self.events = events + self.events
