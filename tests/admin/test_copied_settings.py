"""Which settings a copy and a restore give to their target."""

import pytest
from click.testing import CliRunner

from quorumlog.admin import Admin
from quorumlog.admin.configs import ALL_BROKERS, Resource
from quorumlog.admin.records.targets import own_settings
from quorumlog.cli.main import quorumlog as command
from quorumlog.testing import Cluster


def run(cluster, line):
    result = CliRunner().invoke(command, [*line.split(), "--bootstrap-server", cluster.bootstrap_servers])
    assert result.exit_code == 0, (result.output, result.exception)
    return result.output


def test_a_copy_inherits_no_request_for_a_verification_or_compaction():
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        requests = {"quorumlog.scrub.request": "5", "quorumlog.compaction.request": "5"}
        admin.topics.create("orders", partitions=1, configs={"cleanup.policy": "compact", **requests})
        run(cluster, "copy orders copied")
        assert own_settings(admin, "copied") == {"cleanup.policy": "compact"}


@pytest.mark.extended
def test_a_restore_tells_a_broker_that_is_down_from_a_missing_one(tmp_path):
    with Cluster(nodes=3) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("orders")
        admin.configs.alter(ALL_BROKERS, {"min.insync.replicas": "3"})
        admin.configs.alter(Resource.broker(3), {"max.connections.per.ip": "800"})
        run(cluster, f"backup create {tmp_path} --topic orders")
    with Cluster(nodes=3) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.stop(3)
        cluster.settled()
        output = run(cluster, f"backup restore {tmp_path} --rules")
        assert "min.insync.replicas=3 of all brokers: it would stop writes while broker 3 is down" in output
        assert "not restored: max.connections.per.ip=800 of broker 3, because that broker is down" in output
