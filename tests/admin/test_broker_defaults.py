"""Tests that a topic is described with the defaults that the responding broker enforces."""

from quorumlog.admin import Admin
from quorumlog.admin.configs import Resource
from quorumlog.testing import Cluster


def test_a_default_of_one_broker_is_shown_for_its_topics():
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.configs.alter(Resource.broker(1), {"message.max.bytes": "2000"})
        assert admin.configs.of_topic(cluster.create_topic("orders"))["max.message.bytes"] == "2000"
