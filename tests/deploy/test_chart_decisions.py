"""Tests of when the Helm chart's hooks and agents restart, scale, delete or wait, on virtual time."""

import datetime
import threading
from functools import partial
from types import SimpleNamespace

import pytest
from cryptography import x509
from msgspec.structs import replace

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.diagnosis.departure import Verdict
from quorumlog.admin.diagnosis.state import NodeState
from quorumlog.admin.errors import WrongLogin
from quorumlog.host import waiting as host_waiting
from quorumlog.host.files import try_lock
from quorumlog.local.kubernetes import agent, changes, hooks, scaling, waiting
from quorumlog.local.kubernetes.api import Forbidden, Kubernetes
from quorumlog.local.kubernetes.credentials import create_passwords, issue_certificates
from quorumlog.local.kubernetes.pod import Pod, initialize
from quorumlog.local.kubernetes.release import Certificate, ChartError, DesiredState, External, Release
from quorumlog.local.kubernetes.shared import SharedPaths
from quorumlog.node.config import load_config
from quorumlog.testing import Cluster
from tests.deploy.api_server import ApiServer
from tests.deploy.chart import sourced
from tests.deploy.fake_cluster import fake_admin, refused, state_of
from tests.fakes.time_module import VirtualTime

RELEASE = Release("q", "shop", "prod", drain_seconds=300, rack_label="", has_metrics_user=False, settings={})
GOAL = DesiredState(3, 90, [], template="old")
CERTIFIED = replace(GOAL, certificates=[Certificate(f"q-node-{node}", [RELEASE.host(node)], node) for node in (1, 4)])
ZONE_LABEL = "topology.kubernetes.io/zone"


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    return VirtualTime(monkeypatch, host_waiting)


@pytest.fixture
def server():
    return ApiServer()


@pytest.fixture
def kubernetes(server):
    return Kubernetes(RELEASE, server.send)


@pytest.fixture
def running(server, kubernetes):
    """A completed installation of a three-node release in the fake Kubernetes API server."""
    hooks.prepare(kubernetes, RELEASE, GOAL, pytest.fail)
    server.install(3)
    kubernetes.delete_secret("q-founding")
    changes.record(kubernetes, RELEASE, GOAL)


def unreachable(*_):
    raise AdminError("no node responds")


# --- what Kubernetes reports


def test_a_rollout_is_not_complete_while_the_status_describes_the_previous_change(server, kubernetes):
    server.install(3)
    assert kubernetes.stateful_set().is_rolled_out
    server.apply(restarts=True)
    assert not kubernetes.stateful_set().is_rolled_out
    server.observe()
    assert not kubernetes.stateful_set().is_rolled_out
    server.roll_out()
    assert kubernetes.stateful_set().is_rolled_out


@pytest.mark.parametrize("status", [{"ready": 2}, {"updated": 2}, {"pods": 4}, {"ready": 0}, {"updated": 0}], ids=str)
def test_a_rollout_is_complete_only_if_all_pods_are_new_and_ready_and_no_other_is_left(server, kubernetes, status):
    server.install(3)
    vars(server).update(status)
    assert not kubernetes.stateful_set().is_rolled_out


def test_a_stateful_set_without_annotations_declares_its_own_replicas(server, kubernetes):
    server.install(5)
    server.annotations = {}
    assert (kubernetes.stateful_set().declared, kubernetes.stateful_set().fixed) == (5, {})


@pytest.mark.parametrize("status", [300, 401, 403, 429, 503])
def test_a_failed_request_is_not_taken_for_a_missing_resource(server, kubernetes, status):
    server.failure = status
    for read in (kubernetes.stateful_set, kubernetes.has_volumes, partial(kubernetes.secret, "q-founding")):
        with pytest.raises(ChartError, match=f"status {status}") as failure:
            read()
        assert isinstance(failure.value, Forbidden) == (status in (401, 403))


def test_a_secret_that_was_deleted_is_not_reported_as_written(kubernetes):
    with refused("status 404"):
        kubernetes.write_secret("q-applied", "applied", {}, replace=True)


def test_a_password_ends_before_its_line_break_and_must_not_be_empty(kubernetes):
    kubernetes.write_secret("q-admin", "password", {"password": " secretX \r\n"})
    kubernetes.write_secret("q-agent", "password", {"password": ""})
    assert kubernetes.password("admin") == " secretX "
    with refused("q-agent has no password"):
        kubernetes.password("agent")


def test_the_secrets_have_the_labels_by_which_an_operator_deletes_them(server, kubernetes):
    hooks.prepare(kubernetes, RELEASE, CERTIFIED, pytest.fail)
    components = {"q-applied": "applied", "q-admin": "password", "q-ca": "ca", "q-node-1": "certificate"}
    for name, component in components.items():
        labels = {"app.kubernetes.io/name": "quorumlog", "app.kubernetes.io/component": component, "quorumlog/cluster": "q"}
        assert server.secrets[name]["metadata"]["labels"] == labels


# --- before a change


@pytest.mark.parametrize(
    ("status", "change", "reason"),
    [
        ({"ready": 3}, {"template": "new"}, None),
        ({"ready": 2}, {"template": "new"}, "only 2 of 3 are ready"),
        ({"ready": 1}, {"template": "new"}, "only 1 of 3 are ready"),
        ({"ready": 0}, {"template": "new"}, None),
        ({"ready": 2}, {"template": "new", "forced": True}, None),
        ({"ready": 2}, {"replicas": 5}, None),
        ({"ready": 2, "update_revision": 2}, {"template": "new"}, None),
        ({"ready": 3, "replicas": 4}, {"template": "new"}, None),  # the pod of `kubectl scale` is never ready
    ],
    ids=str,
)
def test_nodes_are_not_restarted_while_one_is_down_unless_that_is_a_repair(server, kubernetes, running, status, change, reason):
    vars(server).update(status)
    with refused(reason):
        hooks.prepare(kubernetes, RELEASE, replace(GOAL, **{"replicas": 4} | change), pytest.fail)


def test_a_failed_first_installation_can_be_repaired(server, kubernetes):
    hooks.prepare(kubernetes, RELEASE, GOAL, pytest.fail)
    server.install(3)
    server.ready = 2
    hooks.prepare(kubernetes, RELEASE, replace(GOAL, template="new"), pytest.fail)


@pytest.mark.parametrize(
    ("fixed", "reason"),
    [
        ({"storage.size": "1Gi", "clusterId": "prod"}, None),
        ({}, None),
        ({"storage.size": "2Gi"}, "cannot change storage.size from '1Gi' to '2Gi'; see"),
        ({"clusterId": "other"}, "cannot change clusterId from 'prod' to 'other'$"),
    ],
)
def test_an_upgrade_cannot_change_a_fixed_value(server, kubernetes, running, fixed, reason):
    server.annotations["quorumlog/fixed"] = '{"storage.size": "1Gi", "clusterId": "prod"}'
    with refused(reason):
        hooks.prepare(kubernetes, RELEASE, replace(GOAL, fixed=fixed), pytest.fail)


@pytest.mark.parametrize(
    ("claims", "replicas", "cluster_id", "reason"),
    [
        (3, 3, "prod", None),
        (3, 5, "prod", None),
        (3, 2, "prod", "replicas=3 and clusterId=prod"),
        (3, 3, "other", "replicas=3 and clusterId=prod"),
        (0, 2, "other", None),
    ],
)
def test_a_reinstallation_keeps_the_cluster_of_its_volumes(server, kubernetes, running, claims, replicas, cluster_id, reason):
    server.replicas, server.claims = None, claims
    with refused(reason):
        changes.check(kubernetes, replace(RELEASE, cluster_id=cluster_id), replace(GOAL, replicas=replicas))


def test_resources_that_are_being_deleted_do_not_prevent_a_new_cluster(server, kubernetes, running):
    server.is_deleting, server.claims, server.deleted_claims = True, 0, 3
    create_passwords(kubernetes, RELEASE)
    assert kubernetes.password("founding") == kubernetes.password("admin")


def test_a_repeated_installation_begins_with_the_present_password(kubernetes):
    create_passwords(kubernetes, RELEASE)
    kubernetes.write_secret("q-admin", "password", {"password": "another"}, replace=True)
    create_passwords(kubernetes, RELEASE)
    assert kubernetes.password("founding") == "another"


def test_kubectl_apply_may_begin_a_cluster_but_a_lost_secret_of_a_running_one_does_not(server, kubernetes):
    server.apply(replicas=3)
    server.claims = 3
    create_passwords(kubernetes, RELEASE)
    del server.secrets["q-founding"], server.secrets["q-agent"]
    server.roll_out()
    create_passwords(kubernetes, RELEASE)
    assert set(server.secrets) == {"q-admin", "q-agent"}


def test_each_user_gets_its_own_long_password(kubernetes):
    create_passwords(kubernetes, replace(RELEASE, has_metrics_user=True))
    users = ["admin", "agent", "metrics"]
    assert [kubernetes.secret(f"q-{user}")["username"] for user in users] == users
    assert [len(password) for password in {kubernetes.password(user) for user in users}] == [48] * 3


def test_a_certificate_names_its_owner_and_is_replaced_with_the_ca(server, kubernetes):
    def certificate(secret):
        return x509.load_pem_x509_certificate(kubernetes.secret(secret)["tls.crt"].encode())

    goal = replace(CERTIFIED, certificates=[*CERTIFIED.certificates, Certificate("q-console", ["console.shop.svc"])])
    now = datetime.datetime.now(datetime.UTC)
    issue_certificates(kubernetes, RELEASE, goal, now)
    assert set(certificate("q-node-4").subject.rfc4514_string().split(",")) == {"CN=node-4", "O=prod"}
    assert certificate("q-console").subject.rfc4514_string() == "CN=console.shop.svc"
    del server.secrets["q-ca"]
    server.apply(replicas=3)  # no node is running
    issue_certificates(kubernetes, RELEASE, goal, now)
    for secret in ("q-node-1", "q-node-4", "q-console"):
        certificate(secret).verify_directly_issued_by(certificate("q-ca"))


def test_a_scale_up_issues_the_certificate_of_the_new_node_and_keeps_the_others(server, kubernetes):
    now = datetime.datetime.now(datetime.UTC)
    issue_certificates(kubernetes, RELEASE, replace(CERTIFIED, certificates=CERTIFIED.certificates[:1]), now)
    first = kubernetes.secret("q-node-1")
    issue_certificates(kubernetes, RELEASE, CERTIFIED, now)
    assert kubernetes.secret("q-node-1") == first and "q-node-4" in server.secrets


# --- the start of a pod


@pytest.fixture
def start(server, kubernetes, tmp_path):
    """A function that runs a node's init container in a new release, and returns the node's environment."""
    issue_certificates(kubernetes, RELEASE, CERTIFIED, datetime.datetime.now(datetime.UTC))
    create_passwords(kubernetes, replace(RELEASE, has_metrics_user=True))
    server.install(4)
    server.owners = {"q-node-1": "q-node-1", "q-node-4": "q-node-4"}

    def run(node, machine="m", memory_bytes=4 << 30, connect=unreachable, **values):
        pod = Pod(node, machine, "zone of the pod", memory_bytes, tmp_path / "data")
        initialize(kubernetes, replace(RELEASE, **values), pod, SharedPaths(tmp_path), connect)
        return sourced(SharedPaths(tmp_path).environment)

    return run


def test_only_the_first_voters_of_a_new_cluster_get_the_password_of_the_administrator(kubernetes, start, tmp_path):
    password_file = SharedPaths(tmp_path).first_password
    assert "QUORUMLOG_ADD_SCRAM" not in start(4) and not password_file.exists()
    environment = start(1)
    assert environment["QUORUMLOG_ADD_SCRAM"] == f"SCRAM-SHA-512=[name=admin,passwordfile={password_file}]"
    assert password_file.read_text() == kubernetes.password("admin") and "QUORUMLOG_REPLACED_DISK" not in environment


def test_an_empty_volume_joins_an_existing_cluster_as_a_replaced_disk(kubernetes, start):
    kubernetes.delete_secret("q-founding")
    environment = start(1, connect=fake_admin)
    assert environment["QUORUMLOG_REPLACED_DISK"] == "yes" and "QUORUMLOG_ADD_SCRAM" not in environment


def test_each_listener_of_a_node_needs_tls_and_a_login(kubernetes, start, tmp_path):
    settings = {"super_users": "User:ops", "auto_create_topics": False}
    environment = start(4, external=External("kafka-{id}", 30_001), has_metrics_user=True, settings=settings)
    config, shared = load_config(environment=environment), SharedPaths(tmp_path)
    assert config.kafka_protocols == "INTERNAL:SASL_SSL,EXTERNAL:SASL_SSL" and config.http_tls
    assert config.kafka_listen == "INTERNAL://0.0.0.0:9092,EXTERNAL://0.0.0.0:9094"
    assert config.kafka_advertised == "INTERNAL://q-4.q-nodes.shop.svc:9092,EXTERNAL://kafka-4:30004"
    assert (config.node_id, config.cluster_id, config.super_users) == (4, "prod", "User:admin;User:ops")
    assert config.voters == ",".join(f"{voter}@q-{voter}.q-nodes.shop.svc:9192" for voter in (1, 2, 3))
    assert (config.peer_advertised, environment["QUORUMLOG_DATA_DIR"]) == ("q-4.q-nodes.shop.svc:9192", "/data/node")
    assert (config.quorum_learner, config.auto_create_topics) == (True, False)
    assert (config.certs_dir, config.http_users_file) == (str(shared.certs), str(shared.http_users))
    assert (config.tls_certificate_file, config.tls_key_file) == (f"{shared.certs}/node-4.pem", f"{shared.certs}/node-4.key")
    assert shared.http_users.read_text() == f"metrics:{kubernetes.password('metrics')}\n"
    assert load_config(environment=start(4)).http_users_file == ""


@pytest.mark.parametrize(
    ("label", "machine", "rack"),
    [("", "m", "zone of the pod"), (ZONE_LABEL, "m", "zone of m"), (ZONE_LABEL, "unlabelled", ""), (ZONE_LABEL, "deleted", "")],
)
def test_the_rack_is_the_label_of_the_machine_or_the_zone_of_the_pod(start, label, machine, rack):
    assert start(1, machine, rack_label=label)["QUORUMLOG_RACK"] == rack


def test_the_buffers_of_a_node_fit_into_a_small_container(start):
    assert load_config(environment=start(1, memory_bytes=1 << 30)).request_bytes_total_max == 1 << 27


def test_the_programs_log_in_over_tls_with_the_ca_of_the_release(tmp_path, start):
    start(1)
    with RELEASE.connect("agent", "secret", SharedPaths(tmp_path).ca) as admin:
        security = admin.servers.security
    assert (security.protocol, security.mechanism, security.ca_file) == (
        "SASL_SSL",
        "SCRAM-SHA-512",
        str(SharedPaths(tmp_path).ca),
    )
    assert (security.user, security.password) == ("agent", "secret")
    assert admin.servers.addresses == ",".join(f"q-{node}.q-nodes.shop.svc:9092" for node in (1, 2, 3))


# --- the agent


@pytest.fixture
def drain(kubernetes, running, clock, tmp_path, monkeypatch):
    """A function that drains node 2 with a fake `reasons_to_wait`, and returns the seconds that the drain waited."""

    def run(reasons):
        monkeypatch.setattr(agent, "reasons_to_wait", lambda _admin, node: reasons() if node == 2 else pytest.fail())
        agent.Agent(kubernetes, RELEASE, 2, SharedPaths(tmp_path), fake_admin).drain()
        return clock.elapsed_s

    return run


def test_a_node_stops_as_soon_as_the_cluster_can_spare_it(drain, clock):
    assert drain(lambda: ["a partition needs it"] if clock.elapsed_s < 100 else []) == 100


def test_a_node_that_the_cluster_needs_stops_at_the_end_of_the_drain_time(drain):
    assert drain(lambda: ["a partition needs it"]) == RELEASE.drain_seconds


def test_a_node_does_not_wait_long_for_a_cluster_without_a_quorum(drain):
    assert drain(unreachable) == agent.OUTAGE_S


@pytest.mark.parametrize(
    ("status", "waits"),
    [
        ({"replicas": None}, False),
        ({"replicas": 0}, False),
        ({"is_deleting": True}, False),
        ({"failure": 401}, False),
        ({"failure": 503}, True),
        ({"replicas": 1}, True),
    ],
    ids=str,
)
def test_a_node_skips_its_drain_only_if_all_nodes_stop(server, drain, status, waits):
    vars(server).update(status)
    assert bool(drain(lambda: ["a partition needs it"])) == waits


@pytest.mark.parametrize(
    ("own", "other", "summary", "reasons"),
    [
        ("up", "up", {}, ["jobs"]),
        ("up", "down", {}, ["partitions", "warning"]),
        ("no answer", "up", {}, ["partitions", "warning"]),
        ("up", "up", {"not_whole": ["orders-0"]}, ["partitions", "warning"]),
        ("up", "up", {"uncounted_voters": [1]}, ["partitions", "warning"]),
        ("down", "up", {}, []),
    ],
)
def test_a_node_waits_for_partitions_only_while_the_cluster_can_recover(monkeypatch, own, other, summary, reasons):
    state, admin = state_of(NodeState(1, "", other), NodeState(2, "", own), **summary), fake_admin()
    monkeypatch.setattr(agent, "read_state", lambda _admin: state)
    monkeypatch.setattr(agent, "verdict_of_jobs", lambda _admin, _node: Verdict(["jobs"], []))
    monkeypatch.setattr(agent, "find_verdict", lambda _admin, _node: Verdict(["partitions"], ["warning"]))
    assert agent.reasons_to_wait(admin, 2) == reasons
    assert admin.nodes.drain.called == (own != "down")


def test_a_warning_alone_does_not_delay_a_stop(monkeypatch):
    monkeypatch.setattr(agent, "read_state", lambda _admin: state_of(NodeState(2, "", "up")))
    monkeypatch.setattr(agent, "verdict_of_jobs", lambda _admin, _node: Verdict([], ["warning"]))
    assert agent.reasons_to_wait(fake_admin(), 2) == []


def test_the_first_password_is_deleted_when_the_cluster_has_begun_and_a_later_drain_stays(kubernetes, start, tmp_path):
    start(1)
    admin, shared = fake_admin(), SharedPaths(tmp_path)
    sidecar = agent.Agent(kubernetes, RELEASE, 1, shared, lambda: admin)
    sidecar.refresh()
    assert shared.first_password.exists() and not admin.configs.alter.called
    kubernetes.delete_secret("q-founding")
    for _ in range(2):
        sidecar.refresh()
    assert not shared.first_password.exists() and admin.configs.alter.call_count == 1


def test_the_agent_outlasts_an_outage_and_holds_the_node_until_it_is_drained(server, kubernetes, start, tmp_path, monkeypatch):
    def is_held():
        with SharedPaths(tmp_path).lock.open() as lock:
            return not try_lock(lock.fileno())

    def wait(seconds):
        pauses.append(seconds)
        server.failure = None
        if len(pauses) == 2:
            stopping.set()

    start(1)
    kubernetes.delete_secret("q-founding")
    pauses, held_in_drain, stopping = [], [], threading.Event()
    server.failure, stopping.wait = 503, wait
    monkeypatch.setattr(agent, "reasons_to_wait", lambda *_: held_in_drain.append(is_held()))
    agent.Agent(kubernetes, RELEASE, 1, SharedPaths(tmp_path), fake_admin).run(stopping)
    assert (pauses, held_in_drain, is_held()) == ([waiting.PAUSE_S, agent.REFRESH_S], [True], False)


# --- after a change


@pytest.fixture
def nodes(monkeypatch):
    """A fake of the scaling operations that records them in `steps`. Only node 4 can be removed."""
    monkeypatch.setattr(waiting, "PAUSE_S", 300)  # fewer attempts in a wait of hours
    nodes = SimpleNamespace(admin=fake_admin(), steps=[], logins=[])

    def login(user):
        nodes.logins.append(user)
        return nodes.admin

    def vacate(admin, replicas, _nodes_per_pod):
        assert admin is nodes.admin
        nodes.steps.append(f"vacate above {replicas}")
        return [4] if replicas < 4 else []

    nodes.login = login
    monkeypatch.setattr(scaling, "vacate", vacate)
    monkeypatch.setattr(scaling, "fill_new_nodes", lambda _admin: nodes.steps.append("fill"))
    monkeypatch.setattr(hooks.evacuation, "remove", lambda _admin, node: nodes.steps.append(f"remove {node}"))
    return nodes


def test_the_administrator_vacates_nodes_before_their_pods_stop(server, kubernetes, running, nodes):
    server.install(4)
    hooks.prepare(kubernetes, RELEASE, GOAL, nodes.login)
    assert (nodes.steps, nodes.logins) == (["vacate above 3"], ["admin"])


def test_a_node_is_forgotten_and_the_release_recorded_only_after_the_rollout(server, kubernetes, running, nodes, clock):
    server.install(4)
    goal = replace(GOAL, template="new")
    for step, reason in (
        (lambda: None, "does not have the 3 replicas"),
        (lambda: server.apply(replicas=3, restarts=True), "rollout is not complete"),
        (server.observe, "rollout is not complete"),
    ):
        step()
        clock.elapsed_s = 0
        with refused(reason):
            hooks.finish(kubernetes, RELEASE, goal, nodes.login)
        assert clock.elapsed_s == 3 * (hooks.START_S + RELEASE.drain_seconds)
    assert (nodes.steps, kubernetes.secret("q-applied")["template"]) == ([], "old")
    server.roll_out()
    hooks.finish(kubernetes, RELEASE, goal, nodes.login)
    assert (nodes.steps, kubernetes.secret("q-applied")["template"]) == (["vacate above 3", "remove 4", "fill"], "new")
    assert set(nodes.logins) == {"admin"}


def test_empty_volumes_may_begin_a_cluster_until_the_administrator_has_logged_in(server, kubernetes, nodes):
    hooks.prepare(kubernetes, RELEASE, GOAL, pytest.fail)
    with pytest.raises(AdminError):
        hooks.finish(kubernetes, RELEASE, GOAL, unreachable)
    assert "q-founding" in server.secrets
    with refused("does not have the 3 replicas"):
        hooks.finish(kubernetes, RELEASE, GOAL, nodes.login)
    assert "q-founding" not in server.secrets


@pytest.mark.parametrize(("exists", "is_accepted"), [(False, False), (True, False), (True, True)])
def test_the_password_of_the_agents_is_set_only_if_the_cluster_refuses_it(kubernetes, running, nodes, exists, is_accepted):
    """The finish hook sets the agent user's password only if needed, since a new credential ends the agents' sessions."""

    def login(user):
        if user == "agent" and not is_accepted:
            raise WrongLogin("wrong user name or password")
        return {"admin": nodes.admin, "agent": fake_admin()}[user]

    nodes.admin.users.all.return_value = {"agent": ["SCRAM-SHA-512"]} if exists else {}
    hooks.finish(kubernetes, RELEASE, GOAL, login)
    nodes.admin.acls.create.assert_called_once_with(hooks.AGENT_ACLS)
    expected = [] if is_accepted else [(("agent", kubernetes.password("agent")), {"replace": exists})]
    assert nodes.admin.users.create.call_args_list == expected


@pytest.mark.parametrize(
    ("counts", "starts"),
    [((4, 4, 4, 0), True), ((2, 2, 2, 0), True), ((5, 5, 5, 2), True), ((5, 5, 4, 2), False), ((1, 1, 1, 0), False)],
)
def test_the_balancer_starts_only_if_a_node_has_less_than_half_of_its_share(monkeypatch, counts, starts):
    state = state_of(*(NodeState(node, "", "up", replicas=count) for node, count in enumerate(counts, 1)))
    monkeypatch.setattr(scaling, "read_state", lambda _admin: state)
    scaling.fill_new_nodes(admin := fake_admin())
    assert admin.balance.start.called == starts


def test_a_scale_down_passes_the_vote_on_and_forgets_the_node_when_its_pod_has_stopped(server, kubernetes, running):
    with Cluster(nodes=4, settings={"quorum_learner": "true"}) as cluster, Admin(cluster.bootstrap_servers) as admin:

        def login(_user):
            return Admin(cluster.bootstrap_servers)

        admin.quorum.add(4)
        admin.quorum.remove(2)
        server.install(4)
        hooks.prepare(kubernetes, RELEASE, GOAL, login)
        assert admin.quorum.voters() == [1, 2, 3]
        cluster.stop(4)
        server.install(3)
        hooks.finish(kubernetes, RELEASE, GOAL, login)
        assert list(admin.nodes.all()) == [1, 2, 3] and "agent" in admin.users.all()
