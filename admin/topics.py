"""Topics, and the offsets of their partitions: `Admin.topics`."""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import NamedTuple
from uuid import uuid4

from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.ids import TopicPartition

from .errors import AdminError, NotFound, PartialFailure, Refused, Unavailable, checked, error_in, partly
from .metadata import Metadata, Partition, Topic, by_place, leaders, leaders_in, read_metadata, topic_in, with_fields
from .pins import TopicPins
from .retry import persist
from .settings.properties import as_text
from .suggest import refuse_unknown, unknown
from .transport import Node, Transport

__all__ = ["Head", "OffsetCount", "Shape", "Topics", "Watermarks"]

LATEST, EARLIEST = -1, -2  # in place of a timestamp
CLUSTER_DEFAULT = -1
SEARCH_FACTOR = 8  # of the guesses at the number of partitions, until one is too large
TIMEOUT_MS = 10_000  # of the controller's decision
DELETES_BY_ID_FROM = 6  # the version of DeleteTopics
METADATA_LAG_S = 1.0  # in which a node may not know what another one has created
KNOWN = "known are "  # in the refusal of a setting, before all names
UNDELETABLE = {  # the response to DeleteRecords has a code, and no message
    ErrorCode.invalid_topic_exception: "it is an internal topic",
    ErrorCode.policy_violation: "either its cleanup.policy lacks delete, or it is _schemas or the audit topic, and lacks "
    "the setting quorumlog.allow.unsafe.changes=true",
}


class Watermarks(NamedTuple):
    """The first offset of a partition, and the offset after its last record."""

    start: int
    end: int


class OffsetCount(NamedTuple):
    """The number of offsets in the partitions of `logs`. The `uncounted` partitions have no leader that responds."""

    offsets: int
    logs: dict[TopicPartition, Watermarks]
    uncounted: list[TopicPartition]


class Head(NamedTuple):
    """The first partitions of a topic, and its total number of partitions."""

    partitions: tuple[Partition, ...]
    total: int


class Shape(NamedTuple):
    """The number of partitions and the replication factor of a new topic.

    Servers before Kafka 2.4 do not report their defaults.
    """

    partitions: int | None
    replication_factor: int | None


class Topics:
    """Creates, describes, grows and deletes topics, and looks up their offsets.

    Each method raises AdminError; those about several partitions raise PartialFailure.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def metadata(self, names: Iterable[str] | None = None) -> Metadata:
        """Return the brokers in service, and the metadata of these topics or of all."""
        listed = None if names is None else list(names)
        return self._transport.persist(lambda: read_metadata(self._transport, listed))

    def all(self) -> Mapping[str, Topic]:
        """Return the topics that the user may describe, by name."""
        return self.metadata().topics

    def find(self, name: str) -> Topic | None:
        """Return the metadata of a topic, or None if there is no such topic now."""
        metadata = self.metadata([name])
        error = metadata.errors.get(name)
        if error is not None and not error.is_retriable and error.code is not ErrorCode.invalid_topic_exception:
            raise error
        return metadata.topics.get(name)

    def describe(self, name: str) -> Topic:
        """Return the metadata of a topic. Raises NotFound, with a similar name if there is one."""
        topic = self._awaited(name, lambda _: True, METADATA_LAG_S)
        if topic is None:
            raise NotFound(unknown("topic", name, self.all()))
        return topic

    def head(self, name: str, limit: int) -> Head:
        """Return the first `limit` partitions of a topic, and its total number of partitions.

        For a large topic this is much faster than `describe`.
        """
        is_paged = self._transport.persist(lambda: self._transport.version_of(ApiKey.DESCRIBE_TOPIC_PARTITIONS)) is not None
        first, has_more = self._page(name, 0, limit) if is_paged else ((), False)
        if not first:
            partitions = self.describe(name).partitions  # it also explains an error
            return Head(partitions[:limit], len(partitions))
        # No response has the number of partitions, so it is searched for between the bounds `least` and `most`.
        # With limit 10 and 100 partitions: 80 exists, 648 does not, and bisection from 81 to 648 finds 100.
        least = len(first)
        most = None if has_more else len(first)
        while most is None or least < most:
            number = least * SEARCH_FACTOR if most is None else (least + most) // 2
            page, has_more = self._page(name, number, 1)
            least, most = (number + 1, most if has_more else number + 1) if page else (least, number)
        return Head(first, least)

    def create(
        self,
        name: str,
        *,
        partitions: int | None = None,
        replication_factor: int | None = None,
        configs: Mapping[str, str | float] | None = None,
        exist_ok: bool = False,
    ) -> Topic:
        """Create a topic, and wait until each partition has a leader. Omitted numbers get the cluster's defaults.

        With `exist_ok`, a topic that exists is returned as it is, and needs no permission to create it.
        """
        if not exist_ok or self.find(name) is None:
            attempt = partial(self.request_creation, name, partitions, replication_factor, configs or {})
            self._transport.change(attempt, ErrorCode.topic_already_exists, is_done_ok=exist_ok)
        return self.wait_for_leaders(name)

    def auto_create(self, name: str) -> None:
        """Let the cluster create a missing topic with its defaults, as Java's consumer does, without waiting for it.

        Nothing happens unless auto.create.topics.enable is set, and the user may create the topic.
        """
        self._transport.request(ApiKey.METADATA, {"topics": [{"name": name}], "allow_auto_topic_creation": True})

    def check_create(
        self,
        name: str,
        *,
        partitions: int | None = None,
        replication_factor: int | None = None,
        configs: Mapping[str, str | float] | None = None,
    ) -> Shape:
        """Validate the creation of a topic, and return the numbers of partitions and replicas that it would get.

        It raises what `create` would raise, and creates nothing.
        """
        attempt = partial(self.request_creation, name, partitions, replication_factor, configs or {}, validate_only=True)
        result = self._transport.persist(attempt)
        numbers = (getattr(result, field, CLUSTER_DEFAULT) for field in ("num_partitions", "replication_factor"))
        return Shape(
            *(
                reported if reported > 0 else requested
                for reported, requested in zip(numbers, (partitions, replication_factor), strict=True)
            )
        )

    def default_settings(self) -> dict[str, str | None]:
        """Return the settings that a new topic gets by default. It needs the permission to create topics, and creates none."""
        result = self._transport.persist(partial(self.request_creation, f"defaults-{uuid4()}", 1, 1, {}, validate_only=True))
        return {entry.name: entry.value for entry in getattr(result, "configs", None) or ()}

    def delete(self, name: str) -> None:
        """Delete a topic and all its records."""
        pins = TopicPins(self._transport)
        subject = f"topic {name!r}"

        def attempt() -> None:
            # Only the controller knows whether the pinned topic is gone: a node that lags may show an earlier one.
            replaced = pins.replaced([name])
            if replaced and (self._transport.version_of(ApiKey.DELETE_TOPICS) or 0) < DELETES_BY_ID_FROM:
                raise replaced[name]
            topic_id = pins.id_of(name)
            reference = {"name": name} if topic_id is None else {"name": None, "topic_id": topic_id}
            body = {"topic_names": [name], "topics": [reference], "timeout_ms": TIMEOUT_MS}
            result = self._transport.send(ApiKey.DELETE_TOPICS, body).responses[0]
            if result.error_code == ErrorCode.unknown_topic_id:
                raise Refused(ErrorCode.unknown_topic_or_partition, subject=subject)
            checked(result, subject)

        self._transport.change(attempt, ErrorCode.unknown_topic_or_partition)

    def add_partitions(self, name: str, count: int) -> Topic:
        """Increase the number of partitions to `count`, and wait until each has a leader."""
        is_more = count > len(self.describe(name).partitions)
        done = ErrorCode.invalid_partitions if is_more else ErrorCode.none  # otherwise no attempt can have succeeded
        pins = TopicPins(self._transport)

        def attempt() -> None:
            if replaced := pins.replaced([name]):
                raise replaced[name]
            self._grow(name, count)

        self._transport.change(attempt, done)
        return self.wait_for_leaders(name, count)

    def check_partitions(self, name: str, count: int) -> None:
        """Validate an increase of the partitions to `count`: raise what `add_partitions` would raise, but change nothing."""
        self._transport.persist(partial(self._grow, name, count, validate_only=True))

    def record_count(self, topic: Topic, numbers: Iterable[int] = (), before: int | None = None) -> int:
        """Count the offsets in these partitions, or in all, optionally only those below `before`.

        Partitions without a leader that responds are left out; `count_offsets` names them.
        """
        return self.count_offsets(topic, numbers, before).offsets

    def count_offsets(self, topic: Topic, numbers: Iterable[int] = (), before: int | None = None) -> OffsetCount:
        """Count as `record_count` does, and also return which partitions were counted up to where."""
        partitions = topic.places(numbers)
        logs, _ = partly(lambda: self.watermarks(topic.leaders().keys() & set(partitions)))
        offsets = sum(max(0, (end if before is None else min(before, end)) - start) for start, end in logs.values())
        return OffsetCount(offsets, logs, [partition for partition in partitions if partition not in logs])

    def delete_records(self, before: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Delete the records before an offset of each partition, or all with LATEST. Returns the new first offsets."""

        def outcome(partition: TopicPartition, result: Struct) -> int | AdminError:
            if reason := UNDELETABLE.get(result.error_code):
                return Refused(result.error_code, f"the records of {partition.topic} cannot be deleted: {reason}")
            if result.error_code == ErrorCode.offset_out_of_range:
                return Refused(result.error_code, f"{partition} has no offset {before[partition]} yet")
            return error_in(result, str(partition)) or int(result.low_watermark)

        def send(node: Node, pending: list[TopicPartition]) -> dict[TopicPartition, int | AdminError]:
            topics = with_fields(pending, lambda partition: {"offset": before[partition]})
            response = self._transport.send(ApiKey.DELETE_RECORDS, {"topics": topics, "timeout_ms": TIMEOUT_MS}, node=node)
            return {partition: outcome(partition, result) for partition, result in by_place(response.topics).items()}

        pins = TopicPins(self._transport)

        def locate(pending: list[TopicPartition]) -> dict[TopicPartition, Node | AdminError]:
            metadata = read_metadata(self._transport, (partition.topic for partition in pending))
            replaced = pins.replaced_in(metadata)
            return {partition: replaced.get(partition.topic, node) for partition, node in leaders_in(metadata, pending).items()}

        return self._transport.scatter(before, send, locate)

    def eligible_leaders(self, place: TopicPartition) -> list[int]:
        """Return the replicas that may lead when they return, although they have left the ISR (KIP-966)."""
        cursor = {"topic_name": place.topic, "partition_index": place.partition}
        body = {"topics": [{"name": place.topic}], "response_partition_limit": 1, "cursor": cursor}
        if self._transport.version_of(ApiKey.DESCRIBE_TOPIC_PARTITIONS) is None:
            return []
        topics = self._transport.request(ApiKey.DESCRIBE_TOPIC_PARTITIONS, body).topics
        entries = [entry for topic in topics for entry in checked(topic, f"topic {place.topic!r}").partitions]
        return sorted(node for entry in entries for node in entry.eligible_leader_replicas or entry.last_known_elr or ())

    def wait_for_leaders(self, name: str, partitions: int = 1) -> Topic:
        """Wait until the topic has at least this many partitions and each has a leader, and return its metadata."""

        def is_led(topic: Topic) -> bool:
            return len(topic.partitions) >= partitions and all(partition.leader is not None for partition in topic.partitions)

        timeout_s = self._transport.timeout_s
        topic = self._awaited(name, is_led, timeout_s)
        if topic is None:
            raise Unavailable(f"topic {name!r} has partitions without a leader after {timeout_s:g} s")
        return topic

    def offsets(
        self, places: Iterable[TopicPartition], timestamp_ms: int, *, committed: bool = False
    ) -> dict[TopicPartition, int | None]:
        """Return each partition's first offset whose record has this timestamp or a later one, or None if there is none.

        `timestamp_ms` can also be EARLIEST or LATEST, for the start or the end of the log. With `committed`, the log ends where
        the first open transaction begins.
        """
        return self._list_offsets(
            places, timestamp_ms, lambda result: result.offset if result.offset >= 0 else None, committed=committed
        )

    def first_times(self, places: Iterable[TopicPartition]) -> dict[TopicPartition, int | None]:
        """Return the timestamp of the first record of each partition, and None if it has none."""
        return self._list_offsets(places, 0, lambda result: result.timestamp if result.offset >= 0 else None)

    def watermarks(self, places: Iterable[TopicPartition], *, committed: bool = False) -> dict[TopicPartition, Watermarks]:
        """Return the start offset and the end offset of each partition."""
        starts, errors = partly(lambda: self.offsets(places, EARLIEST))
        ends, end_errors = partly(lambda: self.offsets(starts, LATEST, committed=committed))
        watermarks = {partition: Watermarks(starts[partition] or 0, end or 0) for partition, end in ends.items()}
        if errors or end_errors:
            raise PartialFailure(watermarks, errors | end_errors)
        return watermarks

    def _page(self, name: str, first: int, limit: int) -> tuple[tuple[Partition, ...], bool]:
        """Return up to `limit` partitions from number `first` on, and whether more follow. A topic with an error has none."""
        cursor = {"topic_name": name, "partition_index": first}
        body = {"topics": [{"name": name}], "response_partition_limit": limit, "cursor": cursor}
        response = self._transport.request(ApiKey.DESCRIBE_TOPIC_PARTITIONS, body)
        partitions = tuple(
            partition for topic in response.topics if not topic.error_code for partition in topic_in(topic).partitions
        )
        return partitions, response.next_cursor is not None

    def request_creation(
        self,
        name: str,
        partitions: int | None,
        replication_factor: int | None,
        configs: Mapping[str, str | float],
        *,
        validate_only: bool = False,
    ) -> Struct:
        """Send one request to create a topic, without retries and without waiting for its leaders."""
        topic = {
            "name": name,
            "num_partitions": CLUSTER_DEFAULT if partitions is None else partitions,
            "replication_factor": CLUSTER_DEFAULT if replication_factor is None else replication_factor,
            "configs": [{"name": key, "value": as_text(value)} for key, value in configs.items()],
        }
        body = {"topics": [topic], "timeout_ms": TIMEOUT_MS, "validate_only": validate_only}
        try:
            return checked(self._transport.send(ApiKey.CREATE_TOPICS, body).topics[0], f"topic {name!r}")
        except Refused as error:
            if error.code is ErrorCode.invalid_config and KNOWN in error.message:
                refuse_unknown(
                    "topic", configs, [known_name.strip() for known_name in error.message.partition(KNOWN)[2].split(",")]
                )
            raise

    def _grow(self, name: str, count: int, *, validate_only: bool = False) -> Struct:
        topic = {"name": name, "count": count, "assignments": None}
        body = {"topics": [topic], "timeout_ms": TIMEOUT_MS, "validate_only": validate_only}
        return checked(self._transport.send(ApiKey.CREATE_PARTITIONS, body).results[0], f"topic {name!r}")

    def _list_offsets(
        self,
        partitions: Iterable[TopicPartition],
        timestamp_ms: int,
        value: Callable[[Struct], int | None],
        *,
        committed: bool = False,
    ) -> dict[TopicPartition, int | None]:
        """Send ListOffsets for a timestamp to the leaders, and return what `value` extracts from each partition's result."""

        def send(node: Node, pending: list[TopicPartition]) -> dict[TopicPartition, int | AdminError | None]:
            topics = with_fields(pending, lambda _: {"timestamp": timestamp_ms})
            body = {"replica_id": -1, "isolation_level": int(committed), "topics": topics}
            response = self._transport.send(ApiKey.LIST_OFFSETS, body, node=node, versions=range(2, 10))
            return {
                partition: error_in(result, str(partition)) or value(result)
                for partition, result in by_place(response.topics).items()
            }

        return self._transport.scatter(partitions, send, partial(leaders, self._transport))

    def _awaited(self, name: str, is_ready: Callable[[Topic], bool], timeout_s: float) -> Topic | None:
        """Wait until the topic exists and is ready, and return it. Return None after the timeout."""
        early = Unavailable(name)

        def attempt() -> Topic:
            topic = self.find(name)
            if topic is None or not is_ready(topic):
                raise early
            return topic

        try:
            topic = self.find(name)  # with the patience of any request
            return topic if topic is not None and is_ready(topic) else persist(attempt, timeout_s)
        except Unavailable as error:
            if error is not early:
                raise
        return None
