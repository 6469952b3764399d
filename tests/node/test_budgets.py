"""Tests of the limits into which a node divides its memory and its files."""

import pytest

from quorumlog.admin import Admin, AdminError, TopicPartition
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.node.config import ConfigError, load_config
from quorumlog.node.config.budgets import CLIENT_STATE_DIVISORS, MEMORY_DIVISORS, OTHER_FILES_MIN, ProcessLimits
from quorumlog.testing import Cluster, LocalCluster
from quorumlog.wire.records.record import Record, build_batch
from tests.cluster.group_stage import coordinator_of
from tests.cluster.raw import RawConnection, create, produce

MIB = 1 << 20


def config_with(limits, **settings):
    required = {"node_id": 1, "cluster_id": "c", "data_dir": "d", "voters": "1@h:1"}
    return load_config(environment={}, overrides=required | settings, limits=limits)


def test_the_limits_of_a_small_container_leave_half_of_its_memory():
    config = config_with(ProcessLimits(512 * MIB, 1024))
    assert (config.memory_bytes, config.request_bytes_total_max) == (512 * MIB, 64 * MIB)
    assert sum(getattr(config, name) for name in MEMORY_DIVISORS) < 256 * MIB
    assert (config.connections_max, config.segment_files_open_max) == (512, 256)
    assert config_with(ProcessLimits(150 * MIB)).request_bytes_max == 50 * MIB


def test_a_large_machine_keeps_the_defaults():
    config, defaults = config_with(ProcessLimits(32_768 * MIB, 1 << 20)), config_with(None)
    for name in (*MEMORY_DIVISORS, *CLIENT_STATE_DIVISORS, "connections_max", "segment_files_open_max"):
        assert getattr(config, name) == getattr(defaults, name)


def test_a_chosen_value_stays_and_the_other_limit_on_files_gives_way():
    config = config_with(ProcessLimits(512 * MIB, 1024), response_bytes_total_max=200 * MIB, connections_max=700)
    assert config.response_bytes_total_max == 200 * MIB
    assert config.connections_max + config.segment_files_open_max + OTHER_FILES_MIN == 1024
    assert config_with(ProcessLimits(open_files=1024), segment_files_open_max=68).connections_max == 700


def test_the_setting_overrides_the_limit_of_the_machine():
    assert config_with(ProcessLimits(64_000 * MIB), memory_bytes=1024 * MIB).request_bytes_total_max == 128 * MIB
    with pytest.raises(ConfigError, match="memory_bytes is 512; a node needs at least"):
        config_with(None, memory_bytes=512)


def test_health_names_a_limit_that_clients_have_noticed():
    with Cluster(nodes=1, settings={"event_id_bytes_total_max": 0}) as cluster, Admin(cluster.bootstrap_servers) as admin:
        topic = cluster.create_topic(configs={"quorumlog.dedup.window.ms": "60000"})
        assert not check_health(admin).warnings
        with RawConnection(cluster.bootstrap_servers) as node:
            for name in (b"a", b"b"):
                records = [Record(number, 0, None, b"", (("event-id", name + b"%d" % number),)) for number in range(1_000)]
                assert produce(node, topic, build_batch(records)).error_code == 0
        (warning,) = check_health(admin).warnings
        assert warning.startswith("node 1 has used up event_id_bytes_total_max (0), so deduplication reads from the disk")


def test_health_warns_before_groups_are_refused_and_the_refusal_names_the_remedy():
    with Cluster(nodes=1, settings={"group_bytes_total_max": 4_000}) as cluster, Admin(cluster.bootstrap_servers) as admin:
        offsets = {TopicPartition(cluster.create_topic(), 0): 0}
        for group in "abc":
            assert not check_health(admin).warnings
            admin.groups.commit(group, offsets)
        (warning,) = check_health(admin).warnings
        assert warning.startswith("node 1 has used 84 % of group_bytes_total_max (4,000), so new groups will soon be refused")
        assert "quorumlog groups delete --idle" in warning
        admin.groups.commit("d", offsets)
        with pytest.raises(AdminError, match="quorumlog groups delete --idle"):
            admin.groups.commit("e", offsets)


def test_a_limit_on_connections_that_cannot_be_reached_leaves_the_segments_their_files():
    assert config_with(ProcessLimits(0, 1024), connections_max=10_000).segment_files_open_max == 256


@pytest.mark.process
def test_health_warns_before_the_whole_memory_is_used(tmp_path):
    """A chosen limit can exceed the memory, and then only the memory of the process shows its use."""
    settings = {"memory_bytes": 160 * MIB, "group_bytes_total_max": 1024 * MIB}
    with LocalCluster(1, tmp_path, settings=settings) as cluster, Admin(cluster.bootstrap_servers) as admin:
        create(cluster, "orders", partitions=100, replicas=1)
        assert not check_health(admin).warnings
        offsets = [{"partition_index": number, "committed_offset": 0, "committed_metadata": "x" * 4000} for number in range(100)]
        body = {"generation_id_or_member_epoch": -1, "member_id": "", "topics": [{"name": "orders", "partitions": offsets}]}
        coordinator_of(cluster.bootstrap_servers, "group-0")
        with RawConnection(cluster.bootstrap_servers) as node:
            for number in range(300):
                node.ask("offset_commit", 7, group_id=f"group-{number}", **body)
        (warning,) = check_health(admin).warnings
        assert warning.startswith("node 1 has used up memory_bytes (167,772,160), so the system may soon kill it")
