"""A harness that puts a topic and a group into a given state by sending the requests of their clients.

Nothing runs in the background, and nothing waits for time to pass.
"""

import time
from contextlib import ExitStack, contextmanager
from functools import partial
from uuid import uuid4

from confluent_kafka import Producer

from quorumlog.admin import TopicPartition
from quorumlog.admin.connection import Connection
from quorumlog.admin.diagnosis.groups_explained import explain_group
from quorumlog.admin.errors import checked
from quorumlog.admin.sharing.member import ShareGroupMember
from quorumlog.admin.sharing.session import MemberShareSession
from quorumlog.admin.topics import LATEST
from quorumlog.wire.codes import ApiKey


class SituationBuilder(ExitStack):
    """A harness that acts as the producers and consumers of one topic and one group, both called `name`."""

    def __init__(self, cluster, admin, name=None):
        super().__init__()
        self.cluster, self.admin, self.name = cluster, admin, name or f"s{uuid4().hex[:8]}"
        self._ago_s, self._epochs = 0, {}

    def topic(self, partitions=1, configs=None):
        self.cluster.create_topic(self.name, partitions=partitions, configs=configs)

    def place(self, partition=0):
        return TopicPartition(self.name, partition)

    @contextmanager
    def earlier(self, seconds=600):
        """Set the clocks back by `seconds` inside the block, so that records, commits and joins get past timestamps."""
        self._set_back(seconds)
        try:
            yield
        finally:
            self._set_back(-seconds)

    def _set_back(self, seconds):
        self._ago_s += seconds
        for node in self.cluster.nodes:
            self.cluster.step_clock(node.node_id, seconds=-seconds)

    def write(self, count, partition=0, *, producer=None, **fields):
        producer = self._producer() if producer is None else producer
        for _ in range(count):
            producer.produce(self.name, b"x", partition=partition, timestamp=int((time.time() - self._ago_s) * 1000), **fields)
        assert producer.flush(30) == 0

    def transaction(self, count):
        """Begin a transaction, write `count` records, and return the producer with the transaction still open."""
        producer = self._producer({"transactional.id": uuid4().hex, "transaction.timeout.ms": 900_000})
        producer.init_transactions(30)
        producer.begin_transaction()
        self.write(count, producer=producer)
        return producer

    def end(self, commit_or_abort):
        """End a transaction, and wait until its marker is committed, which can happen after the response."""
        commit_or_abort(30)
        ends = partial(self.admin.topics.offsets, [self.place()], LATEST)
        assert any(ends(committed=True) == ends() for _ in range(10_000))

    def _producer(self, settings=None):
        producer = Producer({"bootstrap.servers": self.cluster.bootstrap_servers, "log_level": 0, **(settings or {})})
        producer.list_topics(self.name, 30)
        return producer

    def join(self, member="a"):
        self._heartbeat(member, 0, subscribed_topic_names=[self.name], rebalance_timeout_ms=300_000, topic_partitions=[])

    def heartbeat(self, member="a"):
        self._heartbeat(member, self._epochs[member])

    def leave(self, member="a"):
        self._heartbeat(member, -1)

    def _heartbeat(self, member, epoch, **fields):
        body = {"member_id": member, "member_epoch": epoch, "topic_partitions": None, "subscribed_topic_names": None}
        self._epochs[member] = self._send(ApiKey.CONSUMER_GROUP_HEARTBEAT, body | fields, checked).member_epoch

    def commit(self, offset, partition=0, member="a"):
        """Commit an offset for the group, as `member` if that member has joined, and otherwise without a member id."""
        epoch = self._epochs.get(member, -1)
        topics = [{"name": self.name, "partitions": [{"partition_index": partition, "committed_offset": offset}]}]
        body = {"member_id": member if epoch > 0 else "", "generation_id_or_member_epoch": epoch, "topics": topics}
        self._send(ApiKey.OFFSET_COMMIT, body, lambda response: checked(response.topics[0].partitions[0]))

    def _send(self, api, body, check):
        transport, body = self.admin.transport, body | {"group_id": self.name}
        return transport.at_coordinator(self.name, lambda node: check(transport.send(api, body, node=node, versions=range(10))))

    def queue(self, **options):
        self.cluster.create_queue(self.name, **options)

    def worker(self):
        member = ShareGroupMember(self.admin, self.name, self.name)
        self.admin.transport.persist(member.heartbeat)
        return member

    def take_job(self, worker, then=None):
        """Make the worker acquire one job, and acknowledge the job with the outcome `then` if one is given."""
        address = self.cluster.nodes[self.cluster.leader(self.name) - 1].kafka
        connection = Connection(address, self.admin.servers.security, "worker", 10)
        self.callback(connection.close)
        session = MemberShareSession(
            connection, group=self.name, member_id=worker.id, topic_id=self.admin.topics.describe(self.name).id
        )
        job = next(locked_job for _ in range(30) for locked_job in session.exchange([0], {}, records_max=1, wait_s=1).locked)
        if then is not None:
            assert not session.exchange([], {job.position: then}, records_max=1, wait_s=0).errors

    def explain(self):
        return explain_group(self.admin, self.name)
