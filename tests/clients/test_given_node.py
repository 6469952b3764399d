"""Tests that clients which a library creates later do not depend on the node that the program was given."""

from contextlib import ExitStack, closing, suppress
from threading import Event

import pytest
from confluent_kafka import Consumer

from quorumlog.admin import AdminError
from quorumlog.clients.histories import Histories
from quorumlog.clients.projections import View
from quorumlog.clients.retries.cluster import KafkaCluster
from quorumlog.clients.retries.worker import Unready
from quorumlog.connect.cdc.config import config_of
from quorumlog.connect.cdc.publisher import EventPublisher
from quorumlog.connect.errors import TransientClusterError
from quorumlog.connect.outbox.publisher import OutboxPublisher
from quorumlog.connect.outbox.relay import Row
from quorumlog.testing import Cluster
from tests.support.waiting import wait_until


@pytest.mark.slow
def test_a_standby_checks_its_positions_after_the_given_node_has_died():
    with Cluster(nodes=3) as cluster:
        topic = cluster.create_topic()
        settings = {"bootstrap.servers": cluster.bootstrap_servers.split(",")[0], "log_level": 0}
        with closing(Consumer({**settings, "group.id": "standby"})) as consumer, closing(Histories(settings)) as histories:
            consumer.list_topics(timeout=30)
            histories.learn_nodes(consumer)
            cluster.kill(1)
            assert wait_until(lambda: _topic_id(histories, topic))


@pytest.mark.slow
def test_a_capture_a_relay_a_view_and_a_retry_worker_connect_again_after_the_given_node_has_died():
    with Cluster(nodes=3) as cluster, ExitStack() as stack:
        topic = cluster.create_topic(partitions=1, configs={"cleanup.policy": "compact"})
        settings = {"bootstrap.servers": cluster.nodes[0].kafka, "log_level": 0}
        config = config_of({"name": "shop", "tables": ["a.*"], "database": "unused"})
        with closing(EventPublisher(settings, config)) as capture:
            capture.start()
        relay = stack.enter_context(closing(OutboxPublisher(settings, allow_duplicates=True, is_stopping=bool)))
        assert relay.publish([Row(1, "id-1", topic, "first", b"1")]).acknowledged
        relay.close()  # as after a failure
        view = stack.enter_context(View(topic, settings))
        retries = stack.enter_context(closing(KafkaCluster("billing", [topic], 1, settings, Event())))

        cluster.kill(1)
        wait_until(lambda: cluster.leader(topic) not in (None, 1))

        def start_capture():
            with closing(EventPublisher(capture.settings, config)) as again:
                return again.start() is None

        wait_until(start_capture, retry_on=TransientClusterError)
        wait_until(lambda: relay.publish([Row(2, "id-2", topic, "second", b"2")]).acknowledged)
        wait_until(lambda: "second" in view)
        wait_until(lambda: retries.open([(topic, 0)]), retry_on=Unready)


def _topic_id(histories, topic):
    with suppress(AdminError):  # node 1 may have been the controller
        return histories.topic_id(topic)
    return None
