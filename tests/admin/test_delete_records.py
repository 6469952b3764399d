"""The requests of `Topics.delete_records`."""

from unittest.mock import patch

from quorumlog.admin import Admin, ApiKey, TopicPartition
from quorumlog.testing import Cluster


def test_one_read_of_the_metadata_finds_the_leader_and_the_id_of_the_topic():
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        partition = TopicPartition(cluster.create_topic("orders"), 0)
        admin.metadata()  # connects
        with patch.object(admin.transport, "send", wraps=admin.transport.send) as send:
            assert admin.topics.delete_records({partition: 0}) == {partition: 0}
    assert [call.args[0] for call in send.call_args_list] == [ApiKey.METADATA, ApiKey.DELETE_RECORDS]
