"""Tests of `Admin` as a library: plain Python values as arguments, forked processes and frozen clocks."""

import multiprocessing
import time

import pytest

from quorumlog.admin import Admin, InvalidInput, NotFound, Refused
from quorumlog.admin.configs import Resource
from quorumlog.admin.connection import Connection
from quorumlog.testing import Cluster


@pytest.fixture(scope="module")
def admin():
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        yield admin


def test_settings_can_be_numbers_and_truth_values(admin):
    admin.topics.create("typed", configs={"retention.ms": 1000, "unclean.leader.election.enable": True})
    admin.configs.alter(Resource.topic("typed"), {"retention.bytes": 0})
    found = admin.configs.of_topic("typed")
    assert [found[name] for name in ("retention.ms", "unclean.leader.election.enable", "retention.bytes")] == [
        "1000",
        "true",
        "0",
    ]


@pytest.mark.parametrize("name", ["partitions", "replication_factor"])
def test_zero_partitions_or_replicas_are_refused_instead_of_using_the_default(admin, name):
    with pytest.raises(Refused, match="INVALID_"):
        admin.topics.create("zero", **{name: 0})


def test_addresses_can_be_a_list(admin):
    addresses = [admin.servers.addresses] * 2
    for given in (addresses, {"bootstrap.servers": addresses}):
        with Admin(given) as other:
            assert list(other.metadata().brokers) == [1]


def test_a_name_that_is_not_unicode_is_not_blamed_on_the_node(admin):
    with pytest.raises(InvalidInput, match="not UTF-8"):
        admin.groups.find("caf\udce9")


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_process_does_not_use_the_connections_of_its_parent(admin):
    """A connection is unusable in a forked child, and stays usable in the parent.

    Otherwise both processes would send the same correlation ids, and read each other's responses.
    """
    connection = Connection(admin.servers.addresses, admin.servers.security, "test", 30)

    def child():
        raise SystemExit(int(connection.is_usable))

    process = multiprocessing.get_context("fork").Process(target=child)
    process.start()
    process.join(30)
    assert (process.exitcode, connection.is_usable) == (0, True)
    connection.close()


def test_retries_end_although_the_clock_is_frozen(admin, monkeypatch):
    now_s, slept = time.monotonic(), []

    def sleep(seconds):
        slept.append(seconds)
        assert sum(slept) < 60

    monkeypatch.setattr(time, "monotonic", lambda: now_s)
    monkeypatch.setattr(time, "sleep", sleep)
    with pytest.raises(NotFound):
        admin.topics.describe("missing")
