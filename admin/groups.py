"""Groups of all types, and the committed offsets of consumer groups: `Admin.groups`."""

import struct
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import batched
from typing import NamedTuple

from quorumlog.wire.actions import DELETE_IDLE_GROUPS, IDLE_MS_MIN, LIST_IDLE_GROUPS, IdleGroup
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.ids import TopicPartition

from .actions import perform
from .errors import AdminError, InvalidInput, NotFound, PartialFailure, Refused, check_all, checked, error_in, partly
from .metadata import by_place, read_metadata, with_fields
from .observer import SILENT, Observer
from .shares import SHARE
from .suggest import unknown
from .transport import Node, Transport
from .wording import counted

__all__ = ["Commit", "Group", "Groups", "IdleGroup", "Listing", "Member"]

CONSUMERS = ("consumer", "")  # types of protocol; a group that only has offsets has none
STATES = {"PreparingRebalance": "preparing_rebalancing", "CompletingRebalance": "completing_rebalancing"}  # as in librdkafka
STATES["NotReady"] = "not_ready"  # a streams group whose topics are missing, or have the wrong partition counts
NOT_OF_NEW_PROTOCOL = (ErrorCode.group_id_not_found, ErrorCode.unsupported_version)
WITH_NAMES = range(2, 10)  # versions about offsets; later ones have ids of topics
NO_GENERATION = -1
STREAMS = "streams"
GROUPS_IN_REQUEST_MAX = 500
DELETED_AT_ONCE_MAX = 2_000  # between two reports of progress


@dataclass(frozen=True, slots=True)
class Listing:
    """A group in the list of all groups.

    `type` is "classic", "consumer", "share" or "streams"; `state` is "stable", "empty", ... Old servers leave both "unknown".
    """

    id: str
    type: str
    state: str


@dataclass(frozen=True, slots=True)
class Member:
    """A member of a group, with its assigned partitions in sorted order."""

    id: str
    instance: str | None
    client: str
    host: str
    assigned: tuple[TopicPartition, ...]
    standby: tuple[TopicPartition, ...] = ()  # in a streams group: the input partitions of its standby tasks


@dataclass(frozen=True, slots=True)
class Group:
    """The description of a group, with its coordinator and its members.

    `type` and `state` are as in `Listing`. `members` are in the order of their ids.
    """

    id: str
    type: str
    state: str
    assignor: str
    coordinator: int | None
    members: tuple[Member, ...]

    @property
    def owners(self) -> dict[TopicPartition, str]:
        """The id of the member that owns each assigned partition. In a share group, it is one of the partition's members."""
        return {partition: member.id for member in self.members for partition in member.assigned}


class Commit(NamedTuple):
    """A committed offset: the next offset that a group reads, and the text that its member has stored with it."""

    offset: int
    metadata: str = ""


class Groups:
    """Lists, describes and deletes groups, and reads and sets their committed offsets.

    Each method raises AdminError; those about several groups or partitions raise PartialFailure.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    def all(self, *, of_type: str | None = None) -> dict[str, Listing]:
        """List the consumer, share and streams groups that the user may describe, sorted by id. All brokers must respond.

        `of_type` selects the groups with this `Listing.type`.
        """
        body = {"types_filter": [] if of_type is None else [of_type]}

        def attempt() -> list[Struct]:
            nodes = read_metadata(self._transport, ()).brokers  # anew: one that has failed is not in service for long
            return [
                entry for node in nodes for entry in checked(self._transport.send(ApiKey.LIST_GROUPS, body, node=node)).groups
            ]

        listings = [
            Listing(entry.group_id, _normalize(getattr(entry, "group_type", "")), _normalize(getattr(entry, "group_state", "")))
            for entry in sorted(self._transport.persist(attempt), key=lambda entry: entry.group_id)
            if entry.protocol_type in (*CONSUMERS, SHARE, STREAMS)
        ]
        return {listing.id: listing for listing in listings if of_type in (None, listing.type)}  # old servers do not filter

    def find(self, group: str) -> Group | None:
        """Return the description of a group, or None if there is no such group."""
        return self.find_each([group])[group]

    def describe(self, group: str) -> Group:
        """Return the description of a group. Raises NotFound, with a similar name if there is one."""
        description = self.find(group)
        if description is None:
            raise self.not_found(group)
        return description

    def not_found(self, group: str) -> NotFound:
        """Build the error for a group that does not exist."""
        return NotFound(unknown("group", group, self.all()))

    def find_each(self, groups: Iterable[str]) -> dict[str, Group | None]:
        """Return the description of each group, or None for one that does not exist. Requests are batched by coordinator."""

        def send(node: Node, ids: list[str]) -> dict[str, Group | AdminError | None]:
            outcomes: dict[str, Group | AdminError | None] = {}
            for describe in (
                partial(self._describe_with, ApiKey.CONSUMER_GROUP_DESCRIBE, _consumer_group),
                self._describe_classic,
                partial(self._describe_with, ApiKey.SHARE_GROUP_DESCRIBE, partial(_consumer_group, kind=SHARE)),
                partial(self._describe_with, ApiKey.STREAMS_GROUP_DESCRIBE, partial(_streams_group, transport=self._transport)),
            ):
                if rest := [group for group in ids if outcomes.get(group) is None]:
                    outcomes.update(describe(node, rest))
            return outcomes

        return self._transport.scatter(groups, _in_batches(send), self._transport.coordinators)

    def _describe_with(
        self, api: ApiKey, convert: Callable[[Struct, Node], Group], node: Node, ids: list[str]
    ) -> dict[str, Group | AdminError | None]:
        """Describe the groups that have the type of this API, and leave out the others."""
        if self._transport.version_of(api, node=node) is None:
            return {}
        return {
            entry.group_id: _error(entry) or convert(entry, node)
            for entry in self._transport.send(api, {"group_ids": ids}, node=node).groups
            if entry.error_code not in NOT_OF_NEW_PROTOCOL
        }

    def _describe_classic(self, node: Node, ids: list[str]) -> dict[str, Group | AdminError | None]:
        """Describe the groups of the classic protocol. The result has None for the others."""
        outcomes: dict[str, Group | AdminError | None] = {}
        body = {"groups": ids, "include_authorized_operations": False}
        for entry in self._transport.send(ApiKey.DESCRIBE_GROUPS, body, node=node).groups:
            is_gone = entry.error_code == ErrorCode.group_id_not_found or (not entry.error_code and entry.group_state == "Dead")
            outcomes[entry.group_id] = None if is_gone else _error(entry) or _classic_group(entry, node)
        return outcomes

    def require_idle(self, group: str) -> bool:
        """Check that a group has no members, and return whether it exists. Raises AdminError if it has members."""
        description = self.find(group)
        if description is not None and description.members:
            raise AdminError(f"group {group!r} is in use ({counted(len(description.members), 'member')}); stop them first")
        return description is not None

    def offsets(self, group: str) -> dict[TopicPartition, int]:
        """Return a group's committed offset for each partition. The result is empty if there is no such group."""
        return {partition: commit.offset for partition, commit in self.commits([group])[group].items()}

    def commits(self, groups: Iterable[str]) -> dict[str, dict[TopicPartition, Commit]]:
        """Return the committed offsets of each group, with their metadata, in the topics that the user may describe."""

        def send(node: Node, ids: list[str]) -> dict[str, dict[TopicPartition, Commit] | AdminError]:
            def fetch(body: Mapping[str, object]) -> Struct:
                return self._transport.send(
                    ApiKey.OFFSET_FETCH, {**body, "require_stable": False}, node=node, versions=WITH_NAMES
                )

            wanted = {group: {"group_id": group, "topics": None} for group in ids}
            if (self._transport.version_of(ApiKey.OFFSET_FETCH, node=node) or 0) < 8:
                return {group: _commits(fetch(body), group) for group, body in wanted.items()}
            return {
                result.group_id: _commits(result, result.group_id) for result in fetch({"groups": list(wanted.values())}).groups
            }

        return self._transport.scatter(groups, _in_batches(send), self._transport.coordinators)

    def commit(self, group: str, offsets: Mapping[TopicPartition, int | Commit]) -> None:
        """Set offsets of a group that has no members. A group that does not exist is created."""
        commits = {
            TopicPartition(*partition): offset if isinstance(offset, Commit) else Commit(offset)
            for partition, offset in offsets.items()
        }

        def entry(partition: TopicPartition) -> dict[str, object]:
            return {"committed_offset": commits[partition].offset, "committed_metadata": commits[partition].metadata}

        def send(node: Node, partitions: list[TopicPartition]) -> dict[TopicPartition, Refused | None]:
            topics = with_fields(partitions, entry)
            body = {"group_id": group, "generation_id_or_member_epoch": NO_GENERATION, "member_id": "", "topics": topics}
            errors = _errors(self._transport.send(ApiKey.OFFSET_COMMIT, body, node=node, versions=WITH_NAMES))
            return {partition: _explained(error, group) for partition, error in errors.items()}

        self._transport.scatter(
            commits, send, lambda partitions: dict.fromkeys(partitions, self._transport.coordinators([group])[group])
        )

    def delete(self, group: str) -> None:
        """Delete a group that has no members, and its offsets."""

        def send(node: Node, ids: list[str]) -> dict[str, Refused | None]:
            results = self._transport.send(ApiKey.DELETE_GROUPS, {"groups_names": ids}, node=node).results
            return {result.group_id: _error(result) for result in results}

        error = partly(lambda: self._transport.scatter([group], send, self._transport.coordinators))[1].get(group)
        if error is not None and error.code is ErrorCode.non_empty_group:
            raise Refused(error.code, f"group {group!r} is in use; stop its members first")
        if error is not None:
            raise self.not_found(group) if error.code is ErrorCode.group_id_not_found else error

    def idle(self, idle_s: float) -> list[IdleGroup]:
        """List the groups that have had neither a member nor a commit for `idle_s` seconds, and that the user may delete.

        They are sorted by id. Share groups, and so queues and subscriptions, are never listed. The cluster must be quorumlog, and
        all brokers must respond.
        """
        idle_ms = round(idle_s * 1000)
        if idle_ms < IDLE_MS_MIN:
            raise InvalidInput(f"the idle time is {idle_s:g} s, and must be at least {IDLE_MS_MIN / 1000:g} s")

        def attempt() -> dict[str, IdleGroup]:
            nodes = read_metadata(self._transport, ()).brokers
            results = [perform(self._transport, LIST_IDLE_GROUPS, idle_ms, node=node) for node in nodes]
            shards = set(range(max((result.shard_count for result in results), default=0)))
            if missing := shards.difference(*(result.shards for result in results)):
                raise Refused(ErrorCode.coordinator_not_available, f"__consumer_offsets-{min(missing)} has no coordinator")
            return {group.group: group for result in results for group in result.groups}

        return [group for _, group in sorted(self._transport.persist(attempt).items())]

    def delete_idle(self, groups: Iterable[IdleGroup], observer: Observer = SILENT) -> dict[str, bool]:
        """Delete groups that `idle` has returned, with their offsets, and return for each id whether the group is gone.

        A group stays if it has had a member or a commit since it was listed. Its coordinator checks that as it deletes.
        """
        by_id = {group.group: group for group in groups}

        def send(node: Node, ids: list[str]) -> dict[str, bool | AdminError]:
            codes = perform(self._transport, DELETE_IDLE_GROUPS, [by_id[group] for group in ids], node=node)
            return {group: _is_gone(group, code) for group, code in codes.items()}

        results: dict[str, bool] = {}
        errors: dict[str, AdminError] = {}
        with observer.progress("deleting idle groups", len(by_id)) as advance:
            for ids in batched(by_id, DELETED_AT_ONCE_MAX, strict=False):
                if stalled := next((error for error in errors.values() if not error.is_not_permitted), None):
                    errors |= dict.fromkeys(ids, stalled)  # each further batch could wait for the whole timeout
                    continue
                try:
                    results |= self._transport.scatter(ids, _in_batches(send), self._transport.coordinators)
                except PartialFailure as failure:
                    results |= failure.results
                    errors |= failure.errors
                except AdminError as error:
                    errors |= dict.fromkeys(ids, error)
                advance(len(ids))
        if errors:
            raise PartialFailure(results, errors)
        return results

    def delete_offsets(self, group: str, places: Iterable[TopicPartition]) -> None:
        """Delete a group's committed offsets of these partitions. No member of the group may be reading their topics."""
        topics = with_fields(places, lambda _: {})

        def attempt(node: Node) -> Struct:
            response = self._transport.send(ApiKey.OFFSET_DELETE, {"group_id": group, "topics": topics}, node=node)
            return checked(response, f"group {group!r}")

        check_all(_errors(self._transport.at_coordinator(group, attempt)))


def _in_batches[Value](send: Callable[[Node, list[str]], Mapping[str, Value]]) -> Callable[[Node, list[str]], dict[str, Value]]:
    """Wrap a function that sends a request about groups, so that no request names more than GROUPS_IN_REQUEST_MAX."""

    def send_all(node: Node, ids: list[str]) -> dict[str, Value]:
        outcomes: dict[str, Value] = {}
        for batch in batched(ids, GROUPS_IN_REQUEST_MAX, strict=False):
            outcomes |= send(node, list(batch))
        return outcomes

    return send_all


def _is_gone(group: str, code: int) -> bool | Refused:
    """Return whether an idle group is gone after its deletion has ended with this code, or the error if that is not known."""
    if code in (ErrorCode.none, ErrorCode.group_id_not_found):
        return True
    return False if code == ErrorCode.non_empty_group else Refused(code, subject=f"group {group!r}")


def _normalize(text: str) -> str:
    """Normalize the state or type of a group to the spelling of `Listing`."""
    return STATES.get(text, text.lower()) or "unknown"


def _error(result: Struct) -> Refused | None:
    return error_in(result, f"group {result.group_id!r}")


def _errors(response: Struct) -> dict[TopicPartition, Refused | None]:
    return {partition: error_in(result, str(partition)) for partition, result in by_place(response.topics).items()}


def _explained(error: Refused | None, group: str) -> Refused | None:
    """Add the possible causes to a POLICY_VIOLATION of OffsetCommit, whose response has no message."""
    if error is None or error.code is not ErrorCode.policy_violation:
        return error
    causes = "its coordinator or tenant has too many groups (see `quorumlog groups delete --idle 90d`), or the cluster is fenced"
    return Refused(error.code, f"group {group!r} is refused: {causes}")


def _commits(result: Struct, group: str) -> dict[TopicPartition, Commit] | AdminError:
    """Return the committed offsets in a group's OffsetFetch result, or its first error."""
    if result.error_code == ErrorCode.group_id_not_found:
        return {}
    if error := error_in(result, f"group {group!r}") or next(filter(None, _errors(result).values()), None):
        return error
    results = by_place(result.topics).items()
    return {
        partition: Commit(result.committed_offset, result.metadata or "")
        for partition, result in results
        if result.committed_offset >= 0
    }


def _consumer_group(group: Struct, coordinator: Node, kind: str = "consumer") -> Group:
    def member(entry: Struct) -> Member:
        topics = entry.assignment.topic_partitions
        assigned = sorted(TopicPartition(topic.topic_name, number) for topic in topics for number in topic.partitions)
        return Member(entry.member_id, getattr(entry, "instance_id", None), entry.client_id, entry.client_host, tuple(assigned))

    members = tuple(sorted(map(member, group.members), key=lambda described: described.id))
    return Group(group.group_id, kind, _normalize(group.group_state), group.assignor_name, coordinator, members)


def _streams_group(group: Struct, coordinator: Node, transport: Transport) -> Group:
    """Convert the description of a streams group, whose members have tasks, to one with the partitions that the tasks read."""
    subtopologies = (group.topology and group.topology.subtopologies) or ()
    inputs = {
        part.subtopology_id: {*part.source_topics, *(topic.name for topic in part.repartition_source_topics)}
        for part in subtopologies
    }
    names = sorted(set[str]().union(*inputs.values()))
    topics = read_metadata(transport, names, node=coordinator).topics if group.members and names else {}

    def partitions_of(tasks: Iterable[Struct]) -> tuple[TopicPartition, ...]:
        partitions = [
            TopicPartition(name, number)
            for entry in tasks
            for name in topics.keys() & inputs.get(entry.subtopology_id, ())
            for number in entry.partitions
            if number < len(topics[name].partitions)  # merged topics can differ in their partition counts
        ]
        return tuple(sorted(partitions))

    def member(entry: Struct) -> Member:
        active = partitions_of(entry.assignment.active_tasks)
        standby = partitions_of((*entry.assignment.standby_tasks, *entry.assignment.warmup_tasks))
        return Member(entry.member_id, entry.instance_id, entry.client_id, entry.client_host, active, standby)

    members = tuple(sorted(map(member, group.members), key=lambda described: described.id))
    return Group(group.group_id, STREAMS, _normalize(group.group_state), group.assignor_name or "", coordinator, members)


def _classic_group(group: Struct, coordinator: Node) -> Group:
    def member(entry: Struct) -> Member:
        assigned = assigned_in(bytes(entry.member_assignment)) if group.protocol_type in CONSUMERS else ()
        return Member(entry.member_id, getattr(entry, "group_instance_id", None), entry.client_id, entry.client_host, assigned)

    members = tuple(sorted(map(member, group.members), key=lambda described: described.id))
    return Group(group.group_id, "classic", _normalize(group.group_state), group.protocol_data, coordinator, members)


def assigned_in(data: bytes) -> tuple[TopicPartition, ...]:
    """Parse the partitions in an assignment of the classic protocol. Return none if the bytes have another format.

    version int16, topics int32, for each: length int16, name, partitions int32, for each: number int32
    """
    assigned: list[TopicPartition] = []
    try:
        start = 6
        for _ in range(struct.unpack_from(">i", data, 2)[0]):
            name, count = struct.unpack_from(f">{struct.unpack_from('>H', data, start)[0]}sI", data, start + 2)
            start += 6 + len(name)
            assigned += [TopicPartition(name.decode(), number) for number in struct.unpack_from(f">{count}i", data, start)]
            start += 4 * count
    except struct.error, UnicodeDecodeError:
        return ()
    return tuple(sorted(assigned))
