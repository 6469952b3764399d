"""Tests that the preview of a mirror compares the brokers' settings that clients depend on."""

import pytest

from quorumlog.admin.configs import ALL_BROKERS
from quorumlog.admin.mirrors.broker_settings import compare_values
from quorumlog.metadata.configs.broker import BROKER_SETTINGS
from quorumlog.node.config.broker_settings import can_have_default
from quorumlog.node.config.kafka.table import CLIENTS_NEED, RENAMED
from tests.mirror.operating import acl, create, data, on_virtual_time, standby


def preview(new, old):
    return data(new, "mirror", "create", "move", "--source", old.bootstrap_servers, "--topics", ".*", "--dry-run")


def test_each_compared_setting_is_described_and_can_be_set():
    for name in CLIENTS_NEED:
        assert name in RENAMED if BROKER_SETTINGS[name].read_only else can_have_default(name), name


@pytest.mark.extended
@on_virtual_time
def test_a_preview_gives_the_settings_to_set(start, new):
    old = start({"transaction_max_timeout_ms": 3_600_000})
    assert preview(old, start({"transaction_max_timeout_ms": 3_600_000}))["settings"] == []
    old.client.configs.alter(ALL_BROKERS, {"log.retention.ms": "86400000"})
    assert preview(new, old)["settings"] == [
        {"name": "log.retention.ms", "source_value": "86400000", "value": "-1", "node_setting": None},
        {
            "name": "transaction.max.timeout.ms",
            "source_value": "3600000",
            "value": "900000",
            "node_setting": "transaction_max_timeout_ms",
        },
    ]
    for output in (create(new, "move", old, "--topics", ".*", "--dry-run").output, standby(new, old, "--dry-run").output):
        assert "start each node with transaction_max_timeout_ms=3600000" in output
        assert "`quorumlog configs alter broker --all-brokers --set log.retention.ms=86400000`" in output


@on_virtual_time
def test_a_preview_says_if_it_may_not_read_the_settings(start, new):
    old = start({"authorization": "acl", "allow_everyone_if_no_acl_found": "true"})
    acl(old, "ANONYMOUS", "describe", "cluster")
    assert preview(new, old)["not_compared"] == [
        "the settings of the brokers of the source: the user lacks DESCRIBE_CONFIGS on the cluster"
    ]


@pytest.mark.parametrize(
    ("name", "there", "here", "wanted"),
    [
        ("transaction.max.timeout.ms", ["1000"], ["900000"], []),
        ("transaction.max.timeout.ms", ["1000", "3000"], ["4000", "2000"], ["3000"]),
        ("group.min.session.timeout.ms", ["9000"], ["6000"], []),
        ("group.min.session.timeout.ms", ["100", "9000"], ["6000"], ["100"]),
        ("offsets.retention.minutes", ["10080"], ["-1"], []),
        ("offsets.retention.minutes", ["10080", "-1"], ["43200"], ["-1"]),
        ("num.partitions", ["1", "6", "6"], ["1"], ["6"]),
        ("log.cleaner.min.cleanable.ratio", ["0.50"], ["0.5"], []),
        ("log.cleaner.delete.retention.ms", ["-1"], ["86400000"], [str(2**63 - 1)]),
    ],
)
def test_only_values_that_can_affect_a_client_are_named(name, there, here, wanted):
    comparison = compare_values(CLIENTS_NEED, RENAMED, source_values={name: there}, local_values={name: here})
    assert [setting.source_value for setting in comparison.differing] == wanted


def test_a_value_that_this_cluster_cannot_have_is_named():
    comparison = compare_values(
        CLIENTS_NEED, RENAMED, source_values={"compression.type": ["brotli"]}, local_values={"compression.type": ["producer"]}
    )
    assert not comparison.differing and "compression.type is 'brotli'" in comparison.not_compared[0]
