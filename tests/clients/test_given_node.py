"""Tests that clients which a library creates later do not depend on the node that the program was given."""

from contextlib import closing, suppress

import pytest
from confluent_kafka import Consumer

from quorumlog.admin import AdminError
from quorumlog.clients.histories import Histories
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


def _topic_id(histories, topic):
    with suppress(AdminError):  # node 1 may have been the controller
        return histories.topic_id(topic)
    return None
