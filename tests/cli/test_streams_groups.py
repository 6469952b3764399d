"""Tests of streams groups through the `groups` and `backup` commands, and through the test kit."""

import pytest

from quorumlog.admin import Admin
from quorumlog.testing import Cluster
from quorumlog.wire.errors import ErrorCode
from tests.cli.share_group import run
from tests.cluster.streams_group import heartbeat, start_application
from tests.coordinators.streams.stage import joining, part

pytestmark = pytest.mark.slow


def test_an_operator_inspects_resets_restores_and_deletes_a_group(tmp_path):
    with Cluster(nodes=1) as cluster, Cluster(nodes=1) as restored, Admin(restored.bootstrap_servers) as admin:
        start_application(cluster, "app")
        (listed,) = run(cluster, "groups", "list", "--output", "json")
        assert (listed["type"], listed["state"], listed["members"], listed["lag"]) == ("streams", "stable", 2, 2)
        members = run(cluster, "groups", "describe", "app", "--output", "json")["members"]
        first, second = ["app-few:0", "app-in:0"], ["app-in:1"]
        assert [(member["assigned"], member["standby"]) for member in members] == [(first, second), (second, first)]
        assert "standby" in run(cluster, "groups", "describe", "app").lower()
        assert "in use" in run(cluster, "groups", "delete", "app", "--yes", status=1)

        run(cluster, "backup", "create", tmp_path / "backup")
        run(restored, "backup", "restore", tmp_path / "backup")
        assert admin.groups.offsets("app") == {("app-in", 0): 1}
        assert "streams.num.standby.replicas" in run(restored, "configs", "describe", "group", "app")

        cluster.fail("StreamsGroupHeartbeat", "NOT_COORDINATOR", times=1)
        codes = [heartbeat(cluster, joining("early", "m", part("0", "missing"))).error_code for _ in range(2)]
        assert codes == [ErrorCode.not_coordinator, ErrorCode.none]
        assert "cannot assign any task" in run(cluster, "groups", "explain", "early")

        for member in cluster.group_members():
            cluster.expel(member)
        run(cluster, "groups", "reset", "app", "--topic", "app-in", "--to", "earliest", "--yes")
        described = run(cluster, "groups", "describe", "app", "--output", "json")
        assert (described["type"], described["state"], described["lag"]) == ("streams", "empty", 3)
        run(cluster, "groups", "delete", "app", "--yes")
        assert [listed["group"] for listed in run(cluster, "groups", "list", "--output", "json")] == ["early"]
