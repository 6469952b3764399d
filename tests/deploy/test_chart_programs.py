"""Tests of the Helm chart's programs in `local/kubernetes/`, with an in-memory cluster and a fake API server."""

import dataclasses
import datetime
import itertools
from functools import partial

import pytest
from msgspec.structs import replace

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.diagnosis.state import read_state
from quorumlog.local.kubernetes import hooks
from quorumlog.local.kubernetes.agent import Agent, reasons_to_wait
from quorumlog.local.kubernetes.api import Kubernetes
from quorumlog.local.kubernetes.credentials import issue_certificates
from quorumlog.local.kubernetes.pod import Pod, initialize
from quorumlog.local.kubernetes.release import Certificate, ChartError, DesiredState, Release
from quorumlog.local.kubernetes.scaling import fill_new_nodes, next_voter_change, vacate
from quorumlog.local.kubernetes.shared import SharedPaths
from quorumlog.testing import Cluster
from tests.deploy.api_server import ApiServer
from tests.support.waiting import wait_until

RELEASE = Release("q", "shop", "prod", drain_seconds=0, rack_label="", has_metrics_user=False, settings={})
GOAL = DesiredState(3, 90, [Certificate(f"q-node-{node}", [RELEASE.host(node)], node) for node in (1, 2, 3)])


def unreachable(*_):
    raise AdminError("no node responds")


@pytest.fixture
def server():
    return ApiServer()


@pytest.fixture
def kubernetes(server):
    """A Kubernetes client for a fake API server on which a three-node release is already running."""
    kubernetes = Kubernetes(RELEASE, server.send)
    hooks.prepare(kubernetes, RELEASE, GOAL, unreachable)
    del server.secrets["q-founding"]
    server.install(3)
    return kubernetes


def out_of_service(admin):
    return {node: one.word for node, one in admin.nodes.services().items() if one.word != "in service"}


@pytest.mark.parametrize(("replicas", "claims", "may_begin"), [(3, 3, False), (3, 0, False), (None, 3, False), (None, 0, True)])
def test_secrets_stay_and_only_an_installation_without_volumes_begins_a_cluster(server, kubernetes, replicas, claims, may_begin):
    before, server.replicas, server.claims, server.ready = dict(server.secrets), replicas, claims, 0
    hooks.prepare(kubernetes, RELEASE, GOAL, unreachable)
    assert bool(server.secrets.pop("q-founding", None)) == may_begin
    assert server.secrets == before


@pytest.mark.parametrize("secret", ["q-admin", "q-ca"])
def test_a_lost_secret_is_not_replaced_by_one_that_cannot_work(server, kubernetes, secret):
    del server.secrets[secret]
    with pytest.raises(ChartError, match=f"{secret} is missing"):
        hooks.prepare(kubernetes, RELEASE, GOAL, unreachable)


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"settings": {"num_partition": 3}}, "did you mean 'num_partitions'"),
        ({"settings": {"voters": "1"}}, "the chart sets voters"),
        ({"settings": {"sasl_mechanisms": "PLAIN"}}, "lacks SCRAM-SHA-512"),
        ({"cluster_id": "other"}, "no CA for the cluster id 'other'"),
    ],
)
def test_values_that_would_stop_the_nodes_are_refused(kubernetes, change, reason):
    with pytest.raises(ChartError, match=reason):
        hooks.prepare(kubernetes, replace(RELEASE, **change), GOAL, unreachable)


def test_a_pod_gets_a_new_key_after_two_thirds_of_the_life_or_for_new_names(kubernetes, tmp_path):
    def key_after(days, goal=GOAL):
        issue_certificates(kubernetes, RELEASE, goal, datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=days))
        SharedPaths(tmp_path).fetch_certificate(kubernetes, RELEASE, 2)
        [key] = {path.read_text() for path in tmp_path.glob("*/*.key")}
        return key

    renamed = replace(GOAL, certificates=[Certificate("q-node-2", ["other"], 2)])
    assert key_after(0) == key_after(59) != key_after(61) != key_after(0, renamed)


def test_only_a_volume_without_a_store_waits_for_the_other_nodes(kubernetes, tmp_path):
    pod, shared = Pod(1, "m", "", 1 << 30, tmp_path / "data"), SharedPaths(tmp_path)
    with pytest.raises(ChartError, match="the volume is empty"):
        initialize(kubernetes, RELEASE, pod, shared, unreachable)
    assert not shared.environment.exists()
    (pod.data_dir / "logs").mkdir(parents=True)
    (pod.data_dir / "store").mkdir()
    with pytest.raises(ChartError, match="has lost its store"):
        initialize(kubernetes, RELEASE, pod, shared, unreachable)
    (pod.data_dir / "store" / "CURRENT").touch()
    initialize(kubernetes, RELEASE, pod, shared, unreachable)
    assert "SCRAM" not in shared.environment.read_text()


def test_a_pod_with_ipv6_listens_on_it(kubernetes, tmp_path):
    (tmp_path / "store").mkdir()
    (tmp_path / "store" / "CURRENT").touch()
    initialize(kubernetes, RELEASE, Pod(1, "m", "", 1 << 30, tmp_path, has_ipv6=True), SharedPaths(tmp_path), unreachable)
    assert ["[::]:" in line for line in SharedPaths(tmp_path).environment.read_text().splitlines() if "_LISTEN=" in line] == [
        True
    ] * 3


def test_a_pod_of_kubectl_scale_does_not_join(server, kubernetes, tmp_path):
    server.replicas = 4
    with pytest.raises(ChartError, match="the release has 3 nodes"):
        initialize(kubernetes, RELEASE, Pod(4, "m", "", 1 << 30, tmp_path), SharedPaths(tmp_path), unreachable)


def test_votes_pass_to_the_remaining_nodes():
    for count, replicas in itertools.product((3, 5, 7), range(3, 8)):
        for voters in map(set, itertools.combinations(range(1, 8), count)):
            wanted = min(count, replicas - 1 + replicas % 2)
            while (node := next_voter_change(voters, replicas)) is not None:
                voters.symmetric_difference_update({node})
                assert len(voters) >= wanted
            assert len(voters) == wanted and max(voters) <= replicas


@pytest.mark.slow
def test_a_scale_down_is_all_or_nothing_repeatable_and_reversible():
    with Cluster(nodes=5) as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("orders", partitions=5, replication_factor=3)
        admin.topics.create("wide", partitions=1, replication_factor=4)
        with pytest.raises(AdminError, match="wide-0 has 4 replicas"):
            vacate(admin, 3)
        assert out_of_service(admin) == {}
        admin.topics.delete("wide")
        assert vacate(admin, 3) == vacate(admin, 3) == [4, 5]
        assert [one.replicas for one in read_state(admin).summary.nodes] == [5, 5, 5, 0, 0]
        assert admin.quorum.voters() == [1, 2, 3]
        assert (vacate(admin, 5), out_of_service(admin)) == ([], {})
        fill_new_nodes(admin)
        wait_until(lambda: read_state(admin).node(5).replicas, timeout_s=30, pause_s=0.1)


def test_a_node_that_is_down_with_the_only_replica_is_not_removed():
    with Cluster(nodes=4) as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("single", partitions=4, replication_factor=1)
        cluster.kill(4)
        wait_until(lambda: read_state(admin).summary.leaderless, timeout_s=30, pause_s=0.1)
        with pytest.raises(ChartError, match="node 4 cannot be removed: partitions without a leader"):
            vacate(admin, 3)


@pytest.mark.extended
def test_a_pod_drains_its_node_and_waits_only_for_what_can_change(server, kubernetes, tmp_path):
    with Cluster() as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("single", partitions=3, replication_factor=1)
        agent = Agent(kubernetes, RELEASE, 1, SharedPaths(tmp_path), partial(Admin, cluster.bootstrap_servers))
        agent.drain()
        assert (out_of_service(admin), reasons_to_wait(admin, 1)) == ({1: "drained"}, [])
        del server.secrets["q-node-1"]  # the drain ends even so
        with pytest.raises(ChartError, match="q-node-1 does not exist"):
            agent.refresh()
        server.replicas = None  # uninstalled
        agent.drain()
        assert out_of_service(admin) == {}
        cluster.kill(3)
        wait_until(lambda: read_state(admin).node(3).state == "down", timeout_s=30, pause_s=0.1)
        assert "lose its majority" in reasons_to_wait(admin, 1)[0]
        assert reasons_to_wait(admin, 3) == []


def test_the_permissions_of_the_agent_suffice_to_drain_a_node():
    settings = {"authorization": "acl", "allow_everyone_if_no_acl_found": True}  # until the cluster has these ACLs
    with Cluster(settings=settings) as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.acls.create([dataclasses.replace(acl, principal="User:ANONYMOUS") for acl in hooks.AGENT_ACLS])
        assert reasons_to_wait(admin, 2) == []
        assert out_of_service(admin) == {2: "drained"}
