"""Tests of how commands diagnose a node that advertises a wrong address, as happens behind a Docker port mapping."""

import queue
import socket
import threading

import pytest

from quorumlog.admin import Admin, AdminError, advertised
from quorumlog.cli.container.development import cluster_id_of
from quorumlog.local.cluster import LocalProcesses
from quorumlog.local.containers import listener_settings
from quorumlog.local.layout import ClusterLayout, ReservedPorts, write_layout
from quorumlog.testing import Cluster
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def closed():
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{bound.getsockname()[1]}"


@pytest.fixture(scope="module")
def started():
    with Cluster(nodes=2) as cluster:
        cluster.create_topic("orders", partitions=2)
        yield cluster, cluster.bootstrap_servers.split(",")


@pytest.fixture(scope="module")
def misled(closed):
    """The bootstrap address of a running node that advertises a closed port."""
    with Cluster(nodes=1) as cluster:
        bootstrap = cluster.bootstrap_servers
        cluster.create_topic("orders")
        cluster.advertise([closed])
        yield bootstrap


@pytest.fixture(autouse=True)
def without_waits(monkeypatch):
    for name in ("GRACE_S", "FIRST_ATTEMPT_S", "SECOND_ATTEMPT_S"):
        monkeypatch.setattr(advertised, name, 0)
    monkeypatch.setattr(advertised, "PROBE_S", 60)


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    "command",
    [
        "produce orders",
        "consume orders",
        "consume orders --group g",
        "tail orders",
        "copy orders b",
        "groups list",
        "cluster health",
    ],
)
def test_a_command_that_needs_the_node_fails_with_the_diagnosis(run, misled, closed, command):
    result = run(*command.split(), "-b", misled, text="a\n")
    assert result.exit_code == 1
    for part in (f"node 1 advertises {closed}", "connection refused", "kafka_advertised", f"such as {misled}"):
        assert part in result.stderr


@pytest.mark.extended
def test_a_command_that_needs_only_the_bootstrap_address_warns(run, misled):
    result = run("topics", "list", "-b", misled)
    assert result.exit_code == 0 and "orders" in result.stdout and "kafka_advertised" in result.stderr


@pytest.mark.extended
def test_the_error_of_the_library_names_the_setting(misled):
    with Admin(misled, timeout_s=0) as admin, pytest.raises(AdminError, match=r"node 1 advertises .* kafka_advertised"):
        admin.groups.all()


@pytest.mark.extended
def test_another_name_of_a_right_address_gets_no_warning(run, started):
    cluster, addresses = started
    cluster.advertise(addresses)
    result = run("groups", "list", "-b", addresses[0].replace("127.0.0.1", "localhost"))
    assert result.exit_code == 0 and "advertis" not in result.output


def test_nothing_is_sent_to_another_cluster(run, started, misled):
    cluster, addresses = started
    cluster.advertise([misled, misled])
    result = run("produce", "orders", "-b", addresses[0], text="a\n")
    assert result.exit_code == 1 and "another cluster responds there" in result.stderr


@pytest.mark.extended
def test_an_address_that_never_answers_is_named_and_can_be_corrected(started, monkeypatch):
    cluster, addresses = started
    with socket.create_server(("127.0.0.1", 0)) as silent, Admin(addresses[0]) as admin:
        cluster.advertise([f"127.0.0.1:{silent.getsockname()[1]}"] * 2)
        admin.transport.check_addresses(lambda _line: None)
        with monkeypatch.context() as patch, pytest.raises(advertised.WrongAddress, match="no answer in time"):
            patch.setattr(advertised, "PROBE_S", 0.05)
            admin.transport.require_advertised()
        cluster.advertise(addresses)
        admin.transport.require_advertised()


@pytest.mark.extended
def test_an_address_that_is_slower_than_each_probe_is_not_wrong(started, monkeypatch):
    cluster, addresses = started
    cluster.advertise([address.replace("127.0.0.1", "localhost") for address in addresses])
    lookups = threading.Semaphore(0)
    resolve = socket.getaddrinfo

    def resolve_slowly(host, *arguments, **options):
        if host == "localhost":
            lookups.acquire(timeout=60)
        return resolve(host, *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_slowly)
    monkeypatch.setattr(advertised, "PROBE_S", 0.05)
    with Admin(addresses[0]) as admin:
        admin.transport.check_addresses(lambda _line: None)
        admin.topics.all()  # the first round of probes times out
        lookups.release(len(addresses))
        wait_until(lambda: all(thread.name != "address probe" for thread in threading.enumerate()))
        admin.transport.require_advertised()


@pytest.mark.extended
def test_one_wrong_node_is_named_and_stops_nothing(run, started, closed):
    cluster, addresses = started
    cluster.advertise([addresses[0], closed])
    lines = queue.SimpleQueue()
    with Admin(addresses[0]) as admin:
        admin.transport.check_addresses(lines.put)
        admin.transport.require_advertised()
        assert f"node 2 advertises {closed}" in lines.get(timeout=30)
    assert "kafka_advertised" in run("cluster", "health", "-b", addresses[0]).stdout


@pytest.mark.extended
@pytest.mark.process
def test_a_second_container_sends_nothing_to_the_first_and_names_its_other_listener(run, tmp_path, request):
    """If a node advertises another cluster's port, `produce` sends nothing there, and suggests the node's other listener.

    Both nodes have the ids and listeners of the container image, and advertise the first node's port.
    """
    ports = ReservedPorts(4)
    request.addfinalizer(ports.release)
    first, second, *inner = (f"127.0.0.1:{ports.base_port + index}" for index in range(4))
    for index, address in enumerate((first, second)):
        volume = tmp_path / str(index)
        volume.mkdir()
        write_layout(volume, ClusterLayout(cluster_id_of(volume), 1, ports.base_port + index))
        processes = LocalProcesses(volume, die_with_parent=True)
        request.addfinalizer(processes.kill_all)
        settings = listener_settings(
            listen=address, advertised=first, container_listen=inner[index], container_advertised=inner[index]
        )
        processes.up(settings=settings)
        assert run("topics", "create", "orders", "-b", inner[index]).exit_code == 0
    result = run("produce", "orders", "-b", second, text="a\n")
    assert result.exit_code == 1 and "another cluster responds there" in result.stderr
    assert result.stderr.index(f"try -b {inner[1]} (DOCKER)") < result.stderr.index("QUORUMLOG_KAFKA_ADVERTISED")
    with Admin(first) as admin:
        assert admin.topics.record_count(admin.topics.describe("orders")) == 0
