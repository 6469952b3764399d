"""The context that each client scenario receives, and helpers for waiting and for checking error codes."""

import itertools
from collections.abc import Callable
from typing import Any

import confluent_kafka
from confluent_kafka.admin import NewTopic

from quorumlog.wire.batches import COMPRESSION_MASK
from quorumlog.wire.records.compression import Compression
from tests.clients.driver import Client, Member
from tests.clients.peers import Peer
from tests.cluster.libraries import Confluent, Refused
from tests.cluster.raw import RawConnection
from tests.cluster.segments import batches
from tests.support.waiting import wait_until

WAIT_S = 90.0  # generous: the machine may be busy, and only a failing scenario waits this long


class ClientScenario:
    """The context of one scenario run: the client, the cluster, a unique name prefix, and the joined group members."""

    _numbers = itertools.count(1)

    def __init__(self, client: Client, peer: Peer, start_another: Callable[[], Client]) -> None:
        self.client = client
        self.peer = peer
        self.start_another = start_another
        self._prefix = f"{client.name}-{next(self._numbers)}"
        self._members: list[str] = []
        self._groups = itertools.count(1)

    def topic(self, partitions: int = 1, name: str = "t", **configs: str) -> str:
        """Create a topic with three replicas, wait until every node knows it, and return its name.

        Underscores in the names of `configs` become dots.
        """
        topic = f"{self._prefix}-{name}"
        settings = {key.replace("_", "."): value for key, value in configs.items()}
        try:
            self.peer.admin.create_topics([NewTopic(topic, partitions, 3, config=settings)])[topic].result(30)
        except confluent_kafka.KafkaException as error:
            # The name is unique, so this error means that librdkafka has retried after a lost response.
            if error.args[0].code() != confluent_kafka.KafkaError.TOPIC_ALREADY_EXISTS:
                raise
        self.known_everywhere(topic, partitions)
        return topic

    def known_everywhere(self, topic: str, partitions: int) -> None:
        """Wait until every node's metadata has leaders for all `partitions` of the topic, since a client may query any node."""
        for address in self.peer.bootstrap_servers.split(","):
            wait_until(
                lambda address=address: _count_led_partitions(address, topic) == partitions,
                f"{address} knows the leaders of {topic}",
                timeout_s=WAIT_S,
            )

    def name(self, name: str) -> str:
        return f"{self._prefix}-{name}"

    def leaders(self, topic: str) -> dict[int, int]:
        """Return the leader of each partition of the topic, omitting leaderless partitions."""
        partitions = self.peer.admin.list_topics(topic, timeout=30).topics[topic].partitions
        return {partition: place.leader for partition, place in partitions.items() if place.leader > 0}

    def join(self, member: str, group: str, topic: str, **how: Any) -> Member:
        name = self.name(member)
        joined = self.client.join(name, group, [topic], **how)
        self._members.append(name)
        return joined

    def leave(self, member: Member) -> None:
        self._members.remove(member.name)
        self.client.call("leave", member=member.name)

    def clear(self) -> None:
        """Make all group members of this scenario leave their groups."""
        while self._members:
            self.client.call("leave", member=self._members.pop())

    def reference(self) -> Confluent:
        """Return an independent confluent-kafka client, for verifying what the client under test did."""
        return Confluent(self.peer.bootstrap_servers)

    def stored_codecs(self, topic: str) -> list[str]:
        """Return the compression codec of each batch that one replica of the topic's partition 0 has on disk."""
        log = b"".join(path.read_bytes() for path in self.peer.segments(topic, 0))
        return [Compression(header.attributes & COMPRESSION_MASK).name.lower() for header, _ in batches(log)]

    def committed_offsets(self, group: str, topic: str) -> dict[int, tuple[int, str]]:
        """Return the group's committed offset and metadata for each partition of the topic, read by an independent client."""
        request = [confluent_kafka.ConsumerGroupTopicPartitions(group)]
        offsets = self.peer.admin.list_consumer_group_offsets(request)[group].result(30).topic_partitions
        return {place.partition: (place.offset, place.metadata or "") for place in offsets if place.topic == topic}

    def group_on(self, node_id: int) -> str:
        """Return a group id whose coordinator is the given node."""
        wait_until(
            lambda: self._leads(node_id, "__consumer_offsets"),
            f"node {node_id} leads a partition of __consumer_offsets",
            timeout_s=WAIT_S,
        )
        leaders = self.leaders("__consumer_offsets")
        names = (self.name(f"group-{number}") for number in itertools.count())
        return next(name for name in names if leaders[java_hash(name) % len(leaders)] == node_id)

    def _leads(self, node_id: int, topic: str) -> bool:
        """Request a preferred leader election, and return whether the node leads any partition of the topic.

        The election is needed because a busy node may have lost its leaderships.
        """
        self.peer.admin.elect_leaders(confluent_kafka.ElectionType.PREFERRED, None).result(30)
        return node_id in self.leaders(topic).values()


def _count_led_partitions(address: str, topic: str) -> int:
    """Return how many partitions of the topic have a leader, according to the node at `address`."""
    with RawConnection(address) as node:
        (described,) = node.ask("metadata", 8, topics=[{"name": topic}], allow_auto_topic_creation=False).topics
    return sum(place.leader_id > 0 for place in described.partitions)


def java_hash(text: str) -> int:
    """Return the absolute value of Java's String.hashCode, which Kafka uses to choose a group's coordinator partition."""
    unsigned = 0
    for letter in text:
        unsigned = (31 * unsigned + ord(letter)) & 0xFFFFFFFF
    signed = unsigned - (1 << 32) if unsigned >> 31 else unsigned
    return 0 if signed == -(1 << 31) else abs(signed)


def refused(code: int, action: Callable[[], Any]) -> None:
    """Assert that `action` raises Refused with the given Kafka error code."""
    try:
        result = action()
    except Refused as error:
        assert error.code == code, f"code {error.code} where Kafka says {code}: {error}"
    else:
        raise AssertionError(f"taken ({result!r}) where Kafka says {code}")
