"""Tests of how containers find each other at a ZooKeeper, with a real one."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import click
import pytest

from quorumlog.cli.container import zookeeper
from quorumlog.local.layout import ReservedPorts
from quorumlog.local.processes import spawn
from quorumlog.node.config import Address, ConfigError
from quorumlog.node.config.kafka.given import Given
from quorumlog.node.config.kafka.quorum import VotersUnknown
from tests.clients import cache
from tests.clients.kafka_peer import LOGGING, QUICK_JVM
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("java")
JARS = Path(__file__).parents[1] / "mirror" / "kafka_2_8"


@pytest.fixture
def address(tmp_path):
    ports = ReservedPorts(1)
    settings = tmp_path / "zookeeper.properties"
    settings.write_text(
        f"clientPort={ports.base_port}\nclientPortAddress=127.0.0.1\ndataDir={tmp_path}\nadmin.enableServer=false\n"
    )
    program = [
        cache.java(),
        *QUICK_JVM,
        *LOGGING,
        "-cp",
        cache.classpath(JARS),
        "org.apache.zookeeper.server.ZooKeeperServerMain",
    ]
    server = spawn([*program, str(settings)], tmp_path / "log", os.environ, die_with_parent=True)
    yield f"127.0.0.1:{ports.base_port}"
    server.kill()
    server.wait(30)
    ports.release()


def refusal_of(broker):
    try:
        broker.check()
    except click.ClickException as error:
        return error.message
    return None


@pytest.mark.extended
def test_one_of_two_brokers_at_the_same_path_stops(address, monkeypatch):
    monkeypatch.setattr(zookeeper, "CONFLICT_S", 0.2)
    monkeypatch.setattr(zookeeper, "PAUSE_S", 0.05)

    def broker(path):
        return closing(
            zookeeper.SoleBrokerCheck(Given(address + path, "KAFKA_ZOOKEEPER_CONNECT"), name="PLAINTEXT://127.0.0.1:9092")
        )

    with broker("/shop") as first, broker("/shop") as second, broker("/other") as unrelated:
        refusal = wait_until(lambda: refusal_of(first) or refusal_of(second), timeout_s=120)
        time.sleep(1)
        assert "They would be separate clusters" in refusal
        assert [refusal_of(first), refusal_of(second)].count(None) == 1 and refusal_of(unrelated) is None


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize(("node_ids", "voters"), [((7, 5, 6), "5@k5:1,6@k6:1,7@k7:1"), ((2, 1), "1@k1:1")])
def test_brokers_agree_on_their_voters_and_a_late_one_gets_the_same(address, monkeypatch, tmp_path, node_ids, voters):
    monkeypatch.setattr(zookeeper, "SETTLE_S", 0.5)

    def find(node_id):
        place = {"zookeeper": Given(address, "KAFKA_ZOOKEEPER_CONNECT"), "address": Address(f"k{node_id}", 1)}
        place["data_dir"] = str(tmp_path / f"data-{node_id}")
        return zookeeper.voters_of(VotersUnknown("", node_id=node_id, count_min=len(node_ids), **place))

    with ThreadPoolExecutor(3) as pool:
        assert set(pool.map(find, node_ids)) == {voters}
    assert find(0) == voters
    monkeypatch.setattr(zookeeper, "FIND_TIMEOUT_S", 0)  # as if ZooKeeper were gone
    assert find(node_ids[0]) == voters


@pytest.mark.extended
def test_a_broker_that_stays_alone_gives_up_with_the_cause(address, monkeypatch):
    monkeypatch.setattr(zookeeper, "FIND_TIMEOUT_S", 3)
    broker = VotersUnknown(
        "", zookeeper=Given(address, "KAFKA_ZOOKEEPER_CONNECT"), node_id=1, address=Address("k", 1), count_min=3, data_dir=""
    )
    with pytest.raises(ConfigError, match="of at least 3 brokers"):
        zookeeper.find_voters(broker)
