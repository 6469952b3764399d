"""Tests that a retry by `Admin` does not change a topic that was recreated between two attempts."""

from contextlib import nullcontext
from unittest.mock import patch

import pytest

from quorumlog.admin import Admin, AdminError, ErrorCode, Refused, TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.admin.topics import LATEST
from quorumlog.metadata.recent_changes import TOO_OLD
from quorumlog.testing import Cluster
from quorumlog.wire.codes import ApiKey

ORDERS = TopicPartition("orders", 0)
CHANGES = {
    ApiKey.DELETE_TOPICS: lambda admin: admin.topics.delete("orders"),
    ApiKey.CREATE_PARTITIONS: lambda admin: admin.topics.add_partitions("orders", 2),
    ApiKey.DELETE_RECORDS: lambda admin: admin.topics.delete_records({ORDERS: LATEST}),
    ApiKey.INCREMENTAL_ALTER_CONFIGS: lambda admin: admin.configs.alter(Resource.topic("orders"), {"retention.ms": "1"}),
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: lambda admin: admin.moves.reassign({ORDERS: [1]}),
}


@pytest.mark.parametrize("changing", CHANGES, ids=lambda api: api.name)
def test_a_retry_does_not_change_a_recreated_topic(changing):
    with Cluster(1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("orders", partitions=1)
        first_id = admin.topics.describe("orders").id
        send, attempts = admin.transport.send, []

        def lose_response(api, body, **options):
            response = send(api, body, **options)
            if api is not changing:
                return response
            attempts.append(body)
            if len(attempts) > 1:
                assert api is ApiKey.DELETE_TOPICS and body["topics"] == [{"name": None, "topic_id": first_id}]
                return response
            if "orders" in cluster.topics():
                cluster.delete_topic("orders")
            cluster.create_topic("orders", partitions=1)
            raise Refused(ErrorCode.request_timed_out)

        outcome = nullcontext() if changing is ApiKey.DELETE_TOPICS else pytest.raises(AdminError, match="created again")
        with patch.object(admin.transport, "send", lose_response), outcome:
            CHANGES[changing](admin)
        assert len(admin.topics.describe("orders").partitions) == 1


def test_a_retry_deletes_the_topic_although_a_node_shows_an_earlier_one_of_that_name():
    with Cluster(1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("orders", partitions=1)
        send, failures = admin.transport.send, []
        old_metadata = send(ApiKey.METADATA, {"topics": [{"name": "orders"}], "allow_auto_topic_creation": False})
        cluster.delete_topic("orders")
        cluster.create_topic("orders", partitions=1)

        def fail_and_lag(api, body, **options):
            if api is ApiKey.DELETE_TOPICS and not failures:
                failures.append(body)
                raise Refused(ErrorCode.request_timed_out)
            return old_metadata if api is ApiKey.METADATA and failures else send(api, body, **options)

        with patch.object(admin.transport, "send", fail_and_lag):
            admin.topics.delete("orders")
        assert failures and "orders" not in cluster.topics()


def test_a_stale_request_is_not_retried():
    assert Refused(ErrorCode.request_timed_out, "no controller").is_retriable
    assert not Refused(ErrorCode.request_timed_out, TOO_OLD).is_retriable
