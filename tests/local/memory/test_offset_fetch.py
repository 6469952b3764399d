"""Tests of how a node that is not the group's coordinator refuses OffsetFetch."""

from quorumlog.testing import Cluster
from quorumlog.wire.errors import ErrorCode
from tests.local.memory.client import Client

OFFSET_FETCH = 9
REFUSED = ErrorCode.not_coordinator


def test_old_versions_have_the_error_in_each_partition(cluster: Cluster) -> None:
    """OffsetFetch v1 to v3 report NOT_COORDINATOR for each partition.

    aiokafka uses v3 and ignores the group's error. Without partitions it would skip to the end of the log.
    """
    errors = {}
    with Client(cluster, cluster.coordinator("billing") % 3 + 1) as client:
        for version in (1, 2, 3, 4):
            client.send((OFFSET_FETCH, version), group_id="billing", topics=[{"name": "orders", "partition_indexes": [0]}])
            response = client.response()
            errors[version] = response.error_code, [one.error_code for topic in response.topics for one in topic.partitions]
        assert client.send((OFFSET_FETCH, 3), group_id="billing", topics=None).response().error_code == REFUSED
    assert errors == {1: (ErrorCode.none, [REFUSED]), 2: (REFUSED, [REFUSED]), 3: (REFUSED, [REFUSED]), 4: (REFUSED, [])}
