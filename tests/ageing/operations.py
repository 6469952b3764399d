"""What clients and operators repeat during the life of a cluster. Each operation leaves nothing that a node must keep.

An operation takes the stage and a number for its names, and returns how many repetitions it has performed.
"""

import hashlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from typing import Any, Protocol
from uuid import UUID

from quorumlog.admin import Admin, ApiKey, TopicPartition
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.configs import Resource
from quorumlog.admin.connection import Connection
from quorumlog.admin.errors import checked, error_in
from quorumlog.admin.fetching import fetch_from
from quorumlog.admin.metadata import by_topic, leader_of, leaders
from quorumlog.admin.settings.servers import Security, servers_of
from quorumlog.admin.topics import LATEST
from quorumlog.admin.transport import GROUP, TRANSACTION
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.records.record import Record, build_batch
from tests.cluster.raw import fetch_body
from tests.support.waiting import wait_until

NODES = (1, 2, 3)
AT_ONCE = 25  # partitions, topics or users in one request
WIDE = 50  # partitions for the operations that have a long wait in each step
TIMEOUT_MS = 60_000
PAUSE_S = 0.005
PASSWORD, SALT, ITERATIONS, SCRAM_SHA_256 = "secret", b"salt" * 4, 4096, 1
ROLLED, COMPACTED, ELECTED, MOVED, TRUNCATED, SHARED = "rolled", "compacted", "elected", "moved", "truncated", "shared"
TOPICS = {  # partitions, replicas, settings
    ROLLED: (10, 3, {"segment.ms": 1}),
    COMPACTED: (WIDE, 3, {"segment.ms": 1, "cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0.01}),
    ELECTED: (AT_ONCE, 3, {}),
    MOVED: (AT_ONCE, 2, {}),
    TRUNCATED: (WIDE, 3, {}),
    SHARED: (1, 3, {}),
}


class Stage(Protocol):
    """A cluster of `NODES` with authentication, and a client of its super user."""

    admin: Admin

    def wall_ms(self) -> int: ...

    def compactions(self) -> int:
        """Return the number of passes of the node that has finished the fewest."""


def create_topics(stage: Stage) -> None:
    for name, (partitions, replicas, settings) in TOPICS.items():
        stage.admin.topics.create(name, partitions=partitions, replication_factor=replicas, configs=settings)
    use_coordinators(stage)
    for name in (OFFSETS_TOPIC, TRANSACTIONS_TOPIC):  # by default, old tombstones stay until as many bytes have followed them
        stage.admin.configs.alter(Resource.topic(name), {"min.cleanable.dirty.ratio": "0"})


def delete_records(stage: Stage) -> None:
    """Delete the records that the operations have left, as a retention would.

    The write before that replaces the stored snapshots of the producers, which have the expired ones.
    """
    produce(stage.admin, dict.fromkeys(places_of(SHARED), batch_of(stage)))
    stage.admin.topics.delete_records({place: LATEST for topic in TOPICS if topic != COMPACTED for place in places_of(topic)})


def gather_leaders(stage: Stage) -> None:
    """Let node 1 lead all partitions, because a leader needs more memory than a follower."""
    for topic in stage.admin.topics.all().values():
        elect(stage.admin, dict.fromkeys(topic.places(), NODES[: topic.replication_factor]))


def roll_and_delete_segments(stage: Stage, _number: int) -> int:
    """Roll a segment in each partition of `ROLLED` by writing a batch, and delete the segment before it."""
    offsets = produce(stage.admin, dict.fromkeys(places_of(ROLLED), batch_of(stage)))
    stage.admin.topics.delete_records(offsets)
    return len(offsets)


def compact(stage: Stage, number: int) -> int:
    """Overwrite a key in each partition, and wait for half of the passes. The rest keep the compacting processes alive."""
    before = stage.compactions()
    for _ in range(1 if number else 2):  # the active segment is not compacted
        produce(stage.admin, dict.fromkeys(places_of(COMPACTED), batch_of(stage)))
    wait_until(lambda: stage.compactions() >= before + WIDE // 2, timeout_s=300, pause_s=4 * PAUSE_S)
    return stage.compactions() - before


def elect_leaders(stage: Stage, _number: int) -> int:
    """Give each partition another leader, and write a batch in its epoch."""
    partitions = stage.admin.topics.describe(ELECTED).partitions
    wanted = {TopicPartition(ELECTED, each.number): with_first(each.leader % len(NODES) + 1) for each in partitions}
    elect(stage.admin, wanted)
    produce(stage.admin, dict.fromkeys(wanted, batch_of(stage)))
    return len(wanted)


def move_replicas(stage: Stage, number: int) -> int:
    """Write a batch to each partition, and move the replica of its leader to the node that has none."""
    admin = stage.admin
    offsets = produce(admin, dict.fromkeys(places_of(MOVED), batch_of(stage)))
    if number % 10 == 0:  # the copies stay small
        admin.topics.delete_records(offsets)
    wanted = {
        TopicPartition(MOVED, each.number): (each.replicas[1], *set(NODES).difference(each.replicas))
        for each in admin.topics.describe(MOVED).partitions
    }
    admin.moves.reassign(wanted)
    wait_until(lambda: [each.replicas for each in admin.topics.describe(MOVED).partitions] == [*wanted.values()], pause_s=PAUSE_S)
    return len(wanted)


def create_and_delete_topics(stage: Stage, number: int) -> int:
    """Create topics with new names, write them, read one, commit offsets in them, and delete them."""
    admin = stage.admin
    names = [f"topic-{number}-{index}" for index in range(AT_ONCE)]
    places = [TopicPartition(name, 0) for name in names]
    settings = [{"name": "retention.ms", "value": "3600000"}]
    topics = [{"name": name, "num_partitions": 1, "replication_factor": len(NODES), "configs": settings} for name in names]
    check_each(admin.transport.request(ApiKey.CREATE_TOPICS, {"topics": topics, "timeout_ms": TIMEOUT_MS}).topics)
    produce(admin, dict.fromkeys(places, batch_of(stage)))
    assert admin.transport.persist(lambda: fetch_from(admin, leader_of(admin.transport, places[0]), places[0], 0, 1 << 20))
    admin.groups.commit("reader", dict.fromkeys(places, 1))
    body = {"topics": [{"name": name} for name in names], "timeout_ms": TIMEOUT_MS}
    check_each(admin.transport.request(ApiKey.DELETE_TOPICS, body).responses)
    return len(names)


def create_and_delete_group(stage: Stage, number: int) -> int:
    """Let a member join and leave a new group, and delete the group. The kinds of groups take turns."""
    admin, group, member = stage.admin, f"group-{number}", f"member-{number}"
    coordinator = admin.transport.at_coordinator(group, lambda node: node, GROUP)

    def ask(api: ApiKey, versions: range, **body: object) -> Any:
        return admin.transport.request(api, {"group_id": group, **body}, node=coordinator, versions=versions)

    def commit(member_id: str, epoch: int) -> None:
        topics = [{"name": SHARED, "partitions": [{"partition_index": 0, "committed_offset": 0, "committed_metadata": ""}]}]
        response = ask(
            ApiKey.OFFSET_COMMIT, range(9, 10), member_id=member_id, generation_id_or_member_epoch=epoch, topics=topics
        )
        check_each(response.topics[0].partitions)

    if number % 3 == 0:
        protocols = [{"name": "range", "metadata": b""}]
        timeouts = {"session_timeout_ms": TIMEOUT_MS, "rebalance_timeout_ms": TIMEOUT_MS}
        joined = ask(ApiKey.JOIN_GROUP, range(3, 4), member_id="", protocol_type="consumer", protocols=protocols, **timeouts)
        assignments = [{"member_id": joined.member_id, "assignment": b""}]
        ask(ApiKey.SYNC_GROUP, range(3), member_id=joined.member_id, generation_id=joined.generation_id, assignments=assignments)
        commit(joined.member_id, joined.generation_id)
        ask(ApiKey.LEAVE_GROUP, range(3), member_id=joined.member_id)
    elif number % 3 == 1:
        joining = {"subscribed_topic_names": [SHARED], "rebalance_timeout_ms": TIMEOUT_MS, "topic_partitions": []}
        joined = ask(ApiKey.CONSUMER_GROUP_HEARTBEAT, range(1, 2), member_id=member, member_epoch=0, **joining)
        commit(member, joined.member_epoch)
        ask(ApiKey.CONSUMER_GROUP_HEARTBEAT, range(1, 2), member_id=member, member_epoch=-1)
    else:
        ask(ApiKey.SHARE_GROUP_HEARTBEAT, range(1, 2), member_id=member, member_epoch=0, subscribed_topic_names=[SHARED])
        _fetch_as_share_member(admin, group, member)
        ask(ApiKey.SHARE_GROUP_HEARTBEAT, range(1, 2), member_id=member, member_epoch=-1)
    check_each(admin.transport.request(ApiKey.DELETE_GROUPS, {"groups_names": [group]}, node=coordinator).results)
    return 1


def create_and_delete_users(stage: Stage, number: int) -> int:
    """Create users with an ACL and a quota, let each log in and open a fetch session, and delete all of that."""
    admin = stage.admin
    names = [f"user-{number}-{index}" for index in range(AT_ONCE)]
    salted = hashlib.pbkdf2_hmac("sha256", PASSWORD.encode(), SALT, ITERATIONS)
    users = [{"name": name, "mechanism": SCRAM_SHA_256} for name in names]
    credentials = [user | {"iterations": ITERATIONS, "salt": SALT, "salted_password": salted} for user in users]
    acls = [
        Acl(ResourceType.TOPIC, PatternType.LITERAL, SHARED, f"User:{name}", "*", Operation.READ, Permission.ALLOW)
        for name in names
    ]

    def alter_users(**changes: object) -> None:
        body = {"deletions": [], "upsertions": [], **changes}
        check_each(admin.transport.request(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, body).results)

    def alter_quotas(*, remove: bool) -> None:
        changes = [{"key": "consumer_byte_rate", "value": 1e6, "remove": remove}]
        entries = [{"entity": [{"entity_type": "user", "entity_name": name}], "ops": changes} for name in names]
        check_each(admin.transport.request(ApiKey.ALTER_CLIENT_QUOTAS, {"entries": entries}).entries)

    alter_users(upsertions=credentials)
    admin.acls.create(acls)
    alter_quotas(remove=False)
    _, address = _find_shared(admin)
    fetch = OutgoingRequest(ApiKey.FETCH, fetch_body(SHARED, 0, partition_max_bytes=1) | {"session_epoch": 0}, range(12, 13))
    for name in names:
        _ask_once(address, servers_of(login_of(address, name, PASSWORD, "SCRAM-SHA-256")).security, f"client-of-{name}", fetch)
    alter_quotas(remove=True)
    admin.acls.delete(acls)
    alter_users(deletions=users)
    return len(names)


def use_producer_once(stage: Stage, number: int) -> int:
    """Let a new producer write one batch. Every other one has a new transactional id, and commits or aborts."""
    transport = stage.admin.transport
    name = f"producer-{number}" if number % 2 else None
    coordinator = transport.at_coordinator(name, lambda node: node, TRANSACTION) if name else None

    def ask(api: ApiKey, **body: object) -> Any:
        return transport.request(api, {"transactional_id": name, **body}, node=coordinator)

    given = ask(ApiKey.INIT_PRODUCER_ID, transaction_timeout_ms=TIMEOUT_MS, producer_id=-1, producer_epoch=-1)
    identity = {"producer_id": given.producer_id, "producer_epoch": given.producer_epoch}
    batch = batch_of(stage, base_sequence=0, is_transactional=name is not None, **identity)
    produce(stage.admin, dict.fromkeys(places_of(SHARED), batch), transactional_id=name)
    if name:
        ask(ApiKey.END_TXN, committed=number % 4 == 1, **identity)
    return 1


def move_coordinators(stage: Stage, _number: int) -> int:
    """Let another node load the groups and the transactional ids. No other operation may run meanwhile."""
    admin = stage.admin
    for topic, kind in ((OFFSETS_TOPIC, GROUP), (TRANSACTIONS_TOPIC, TRANSACTION)):
        old = admin.transport.at_coordinator("any", lambda node: node, kind)
        elect(admin, {TopicPartition(topic, 0): with_first(old % len(NODES) + 1)})
    use_coordinators(stage)
    return 1


def use_coordinators(stage: Stage) -> None:
    stage.admin.groups.commit("reader", dict.fromkeys(places_of(SHARED), 0))
    stage.admin.transactions.fence("writer")


OPERATIONS: Mapping[str, Callable[[Stage, int], int]] = {
    "segments": roll_and_delete_segments,
    "compactions": compact,
    "elections": elect_leaders,
    "moves": move_replicas,
    "topics": create_and_delete_topics,
    "groups": create_and_delete_group,
    "users": create_and_delete_users,
    "producers": use_producer_once,
}


def login_of(address: str, user: str, password: str, mechanism: str) -> dict[str, str]:
    return {
        "bootstrap.servers": address,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": mechanism,
        "sasl.username": user,
        "sasl.password": password,
    }


def places_of(topic: str) -> list[TopicPartition]:
    return [TopicPartition(topic, number) for number in range(TOPICS[topic][0])]


def with_first(node_id: int) -> list[int]:
    return [node_id, *(other for other in NODES if other != node_id)]


def batch_of(stage: Stage, **producer: Any) -> bytes:
    return build_batch([Record(0, stage.wall_ms(), b"key", bytes(100))], **producer)


def produce_body(batches: Mapping[TopicPartition, bytes], transactional_id: str | None = None) -> dict[str, object]:
    topics = [
        {"name": name, "partition_data": [{"index": index, "records": batches[TopicPartition(name, index)]} for index in indexes]}
        for name, indexes in by_topic(batches).items()
    ]
    return {"transactional_id": transactional_id, "acks": -1, "timeout_ms": TIMEOUT_MS, "topic_data": topics}


def produce(
    admin: Admin, batches: Mapping[TopicPartition, bytes], *, transactional_id: str | None = None
) -> dict[TopicPartition, int]:
    """Write a batch to each partition, with one request for each leader, and return their offsets."""

    def send(node: int | None, places: list[TopicPartition]) -> dict[TopicPartition, Any]:
        body = produce_body({place: batches[place] for place in places}, transactional_id)
        response = admin.transport.send(ApiKey.PRODUCE, body, node=node, versions=range(12, 13))
        return {
            TopicPartition(topic.name, result.index): error_in(result) or result.base_offset
            for topic in response.responses
            for result in topic.partition_responses
        }

    return admin.transport.scatter(batches, send, lambda places: leaders(admin.transport, places))


def elect(admin: Admin, wanted: Mapping[TopicPartition, Sequence[int]]) -> None:
    """Give the partitions of one topic this order of replicas, and wait until the first ones lead."""
    (topic,) = by_topic(wanted)
    admin.moves.reassign(wanted)

    def is_elected() -> bool:
        admin.moves.elect(wanted)
        return [each.leader for each in admin.topics.describe(topic).partitions] == [nodes[0] for nodes in wanted.values()]

    wait_until(is_elected, pause_s=PAUSE_S)


def check_each(results: Iterable[Any]) -> None:
    for result in results:
        checked(result)


def _find_shared(admin: Admin) -> tuple[UUID, str]:
    """Return the id of the topic `SHARED`, and the address of its leader."""
    metadata = admin.topics.metadata([SHARED])
    topic = metadata.topics[SHARED]
    return topic.id, metadata.brokers[topic.partitions[0].leader].address


def _ask_once(address: str, security: Security, client_id: str, request: OutgoingRequest) -> None:
    with closing(Connection(address, security, client_id, TIMEOUT_MS / 1000)) as connection:
        checked(connection.send(request, TIMEOUT_MS / 1000))


def _fetch_as_share_member(admin: Admin, group: str, member: str) -> None:
    """Open a share session, which ends with its connection."""
    topic_id, address = _find_shared(admin)
    topics = [{"topic_id": topic_id, "partitions": [{"partition_index": 0, "acknowledgement_batches": []}]}]
    limits = {"max_wait_ms": 0, "min_bytes": 0, "max_records": 1, "batch_size": 1}
    body = {"group_id": group, "member_id": member, "share_session_epoch": 0, "topics": topics, "forgotten_topics_data": []}
    _ask_once(address, admin.servers.security, member, OutgoingRequest(ApiKey.SHARE_FETCH, body | limits, range(1, 2)))
