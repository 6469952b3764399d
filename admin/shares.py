"""The positions and deliveries of share groups: `Admin.shares`. `Admin.groups` lists, describes and deletes them."""

from base64 import b64decode
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

from quorumlog.wire import reports
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.interventions import OPERATOR, PURGER, replay_member_id

from .configs import Configs, Resource, values_of
from .errors import AdminError, check_all, checked, error_in, if_permitted, partly
from .metadata import by_topic, leaders
from .topics import Topics
from .transport import Node, Transport

__all__ = ["BlockingKey", "Deliveries", "Lock", "Shares", "Start"]

SHARE = "share"
ACCEPT, RELEASE, REJECT = 1, 2, 3  # types of acknowledgments
DELIVERIES = reports.DELIVERIES.name
NO_SHARE_GROUP = (ErrorCode.group_id_not_found, ErrorCode.unsupported_version)


class Start(NamedTuple):
    """A share group's position in a partition: the first unfinished offset, and the number of unfinished offsets.

    `lag` is None if the leader does not respond.
    """

    offset: int
    lag: int | None


@dataclass(frozen=True, slots=True)
class Lock:
    """A member's lock on the record at an offset, with its age."""

    offset: int
    member: str
    age_s: float


@dataclass(frozen=True, slots=True)
class BlockingKey:
    """A key whose unfinished record at `offset` holds back `waiting` later records.

    `key` has at most 79 bytes, and is None if the user lacks READ for the topic.
    """

    key: str | None
    offset: int
    waiting: int
    state: str
    member: str | None


@dataclass(frozen=True, slots=True)
class Deliveries:
    """The numbers of a share group's records in one partition, by their delivery state.

    `expired` and `failed` count since the last reset.

    `limit_reached` names the setting that holds further records back.
    """

    topic: str
    partition: int
    in_flight: int
    backing_off: int
    waiting_for_key: int
    archiving: int
    expired: int
    failed: int
    oldest_lock: Lock | None
    limit_reached: str | None
    dead_letters_problem: str | None
    blocking_keys: Sequence[BlockingKey]
    accepted: int = 0
    deleted: int = 0
    locks: Sequence[Lock] = ()  # the oldest ones
    backlogs: int = 0  # keys with so many waiting records that the leader searches the log for them
    hung_members: Sequence[str] = ()  # workers of a queue that have been silent since the lock of their job expired

    @property
    def place(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


class Shares:
    """Reads and changes the positions of share groups, and inspects and releases their deliveries.

    Each method raises AdminError; those about several groups or partitions raise PartialFailure.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def starts(self, groups: Iterable[str]) -> dict[str, dict[TopicPartition, Start]]:
        """Return each group's position in the partitions that it has begun to read. Empty for a group that is no share group."""

        def send(node: Node, ids: list[str]) -> dict[str, dict[TopicPartition, Start] | AdminError]:
            if self._transport.version_of(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, node=node) is None:
                return {group: {} for group in ids}
            body = {"groups": [{"group_id": group, "topics": None} for group in ids]}
            response = self._transport.send(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, body, node=node)
            return {result.group_id: _starts(result) for result in response.groups}

        return self._transport.scatter(groups, send, self._transport.coordinators)

    def reset(self, group: str, offsets: Mapping[TopicPartition, int]) -> None:
        """Reset a share group without members, so that everything from these offsets on is delivered.

        A group that does not exist is created.
        """
        topics = [
            {
                "topic_name": name,
                "partitions": [
                    {"partition_index": number, "start_offset": offsets[TopicPartition(name, number)]} for number in numbers
                ],
            }
            for name, numbers in by_topic(offsets).items()
        ]
        outcomes = {
            TopicPartition(topic.topic_name, result.partition_index): error_in(
                result, f"{topic.topic_name}-{result.partition_index}"
            )
            for topic in self._change(ApiKey.ALTER_SHARE_GROUP_OFFSETS, group, topics)
            for result in topic.partitions
        }
        check_all(outcomes)

    def forget(self, group: str, topics: Iterable[str]) -> None:
        """Delete the positions of a group without members in these topics."""
        results = self._change(ApiKey.DELETE_SHARE_GROUP_OFFSETS, group, [{"topic_name": name} for name in topics])
        check_all({result.topic_name: error_in(result, f"topic {result.topic_name!r}") for result in results})

    def deliveries(self, group: str) -> list[Deliveries]:
        """Return the delivery states of a share group, for each partition.

        Empty with Apache Kafka, and without the permission DESCRIBE_CONFIGS for the group.
        """
        return [_deliveries(entry) for entry in self._report(group, DELIVERIES) or ()]

    def unfinished(self, group: str) -> dict[str, int | None]:
        """Return the number of a group's unfinished records by topic, or None for a topic whose leader does not respond.

        It counts records, not offsets. The result is empty in the same cases as that of `deliveries`.
        """
        return self._report(group, reports.UNFINISHED.name) or {}

    def lags(self, group: str) -> list[reports.GroupLag]:
        """Return the numbers of `unfinished` for each partition whose leader responds, and whether they are estimates."""
        return self._report(group, reports.LAGS.name) or []

    def settings(self, groups: Iterable[str]) -> dict[str, dict[str, str]]:
        """Return the values of the settings of each group. Groups whose settings the cluster refuses to describe are left out."""
        described, errors = partly(lambda: Configs(self._transport).describe_all(map(Resource.group, groups)))
        for error in errors.values():
            if error.is_retriable:
                raise error
        return {resource.name: values_of(settings) for resource, settings in described.items()}

    def unlock(self, group: str, place: TopicPartition, offsets: Iterable[int], *, reject: bool = False) -> None:
        """End the locks of these records, which are then delivered again, or rejected. If one is not locked, no lock ends."""
        self._intervene(group, OPERATOR, place, _single(offsets), REJECT if reject else RELEASE)

    def redeliver(self, group: str, place: TopicPartition, offsets: Iterable[int], number: int) -> None:
        """Deliver up to 1,000 finished records to this group again, unless they have had the replay with this number."""
        self._intervene(group, replay_member_id(number), place, _single(offsets), RELEASE)

    def purge(self, group: str, place: TopicPartition, end: int) -> None:
        """Finish the records below the offset `end` without delivering them. Locked records stay, and so does the log."""
        if end > 0:
            self._intervene(group, PURGER, place, [range(end)], ACCEPT)

    def skipped(self, group: str) -> dict[TopicPartition, int]:
        """Return for each partition the number of finished offsets without an outcome, such as those before the group's start."""
        return {
            TopicPartition(entry["topic"], entry["partition"]): entry["end_offset"]
            - sum(entry[count] for count in ("lag", "accepted", "failed", "expired", "deleted"))
            for entry in self._report(group, DELIVERIES) or ()
            if entry["lag"] >= 0
        }

    def _report(self, group: str, name: str) -> Any:
        """Read a report about a group from its coordinator. Return None if it is absent, or the user may not read it."""

        def attempt(node: Node) -> Any:
            return if_permitted(lambda: Configs(self._transport).state(Resource.group(group), name, node=node))

        return self._transport.at_coordinator(group, attempt)

    def _intervene(self, group: str, member: str, topic_partition: TopicPartition, spans: Iterable[range], kind: int) -> None:
        """Acknowledge offsets at the partition's leader under a special member id, without joining the group."""
        batches = [{"first_offset": span[0], "last_offset": span[-1], "acknowledge_types": [kind]} for span in spans]
        partitions = [{"partition_index": topic_partition.partition, "acknowledgement_batches": batches}]
        topics = [{"topic_id": Topics(self._transport).describe(topic_partition.topic).id, "partitions": partitions}]
        body = {"group_id": group, "member_id": member, "share_session_epoch": -1, "topics": topics}

        def send(node: Node, _: list[TopicPartition]) -> dict[TopicPartition, AdminError | None]:
            response = checked(self._transport.send(ApiKey.SHARE_ACKNOWLEDGE, body, node=node), f"share group {group!r}")
            return {topic_partition: error_in(response.responses[0].partitions[0], str(topic_partition))}

        self._transport.scatter([topic_partition], send, partial(leaders, self._transport))

    def _change(self, api: ApiKey, group: str, topics: Sequence[Mapping[str, object]]) -> Sequence[Struct]:
        """Send a change of a group's offsets to its coordinator, and return the result for each topic."""

        def attempt(node: Node) -> Struct:
            return checked(self._transport.send(api, {"group_id": group, "topics": topics}, node=node), f"share group {group!r}")

        return tuple(self._transport.at_coordinator(group, attempt).responses)


def _single(offsets: Iterable[int]) -> list[range]:
    """Return a range for each distinct offset, in ascending order."""
    return [range(offset, offset + 1) for offset in sorted(set(offsets))]


def _starts(group: Struct) -> dict[TopicPartition, Start] | AdminError:
    if group.error_code in NO_SHARE_GROUP:
        return {}
    partitions = {
        TopicPartition(topic.topic_name, entry.partition_index): entry for topic in group.topics for entry in topic.partitions
    }
    errors = (error_in(entry, f"group {group.group_id!r}") for entry in (group, *partitions.values()))
    return next(filter(None, errors), None) or {
        partition: Start(entry.start_offset, entry.lag if entry.lag >= 0 else None)
        for partition, entry in partitions.items()
        if entry.start_offset >= 0
    }


def _deliveries(fields: reports.DeliveriesReport) -> Deliveries:
    lock = fields.get("oldest_lock")
    return Deliveries(
        topic=fields["topic"],
        partition=fields["partition"],
        in_flight=fields.get("acquired", 0),
        backing_off=fields.get("backing_off", 0),
        waiting_for_key=fields.get("waiting_for_key", 0),
        archiving=fields.get("archiving", 0),
        expired=fields.get("expired", 0),
        failed=fields.get("failed", 0),
        oldest_lock=lock and _lock(lock),
        limit_reached=fields.get("limit_reached"),
        dead_letters_problem=fields.get("dead_letters_problem"),
        blocking_keys=[
            BlockingKey(_key(entry["key_base64"]), entry["offset"], entry["waiting"], entry["state"], entry["member_id"])
            for entry in fields.get("blocking_keys", ())
        ],
        hung_members=fields.get("hung_members", ()),
        backlogs=fields.get("backlogs", 0),
        accepted=fields.get("accepted", 0),
        deleted=fields.get("deleted", 0),
        locks=[_lock(entry) for entry in fields.get("locks", ())],
    )


def _lock(fields: reports.LockReport) -> Lock:
    return Lock(fields["offset"], fields["member_id"], fields["age_ms"] / 1000)


def _key(encoded: str | None) -> str | None:
    return None if encoded is None else b64decode(encoded).decode(errors="backslashreplace")
