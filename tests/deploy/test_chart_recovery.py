"""Tests of the Helm chart's recovery paths: lost Secrets, one-time overrides and maintenance mode, on virtual time."""

import json
from unittest.mock import MagicMock

import pytest
from msgspec.structs import replace

from quorumlog.admin.diagnosis.state import NodeState
from quorumlog.admin.errors import WrongLogin
from quorumlog.host import waiting as host_waiting
from quorumlog.local.kubernetes import agent, changes, hooks, waiting
from quorumlog.local.kubernetes.api import MAINTENANCE, Kubernetes
from quorumlog.local.kubernetes.pod import Pod, initialize
from quorumlog.local.kubernetes.release import Certificate, DesiredState, Release
from quorumlog.local.kubernetes.shared import SharedPaths
from quorumlog.node.config import load_config
from tests.deploy.api_server import ApiServer
from tests.deploy.fake_cluster import fake_admin, refused, state_of
from tests.fakes.time_module import VirtualTime

RELEASE = Release("q", "shop", "prod", drain_seconds=0, rack_label="", has_metrics_user=True, settings={}, can_recover=True)
STOPPED = replace(RELEASE, maintenance=True)
CERTIFICATES = [Certificate(f"q-node-{node}", [RELEASE.host(node)], node) for node in (1, 2, 3)]
GOAL = DesiredState(3, 90, CERTIFICATES, revision=5, ca_config_map="q-ca-cert")
RESET = replace(GOAL, overrides={"resetAdmin": "true"})


class SimulatedRelease:
    """A simulated Helm release whose deleted pods restart with the real init container and agent, but fake nodes."""

    def __init__(self, directory, monkeypatch):
        self.server = ApiServer()
        self.kubernetes = Kubernetes(RELEASE, self.server.send)
        self.directory = directory
        self.starts = []  # the node, and whether it accepts clients without a login
        self.members = [1, 2, 3]
        self.loopback = fake_admin()
        self.loopback.users.create.side_effect = lambda _user, password, **_: setattr(self, "password", password)
        VirtualTime(monkeypatch, host_waiting)
        monkeypatch.setattr(waiting, "PAUSE_S", 100)
        monkeypatch.setattr(agent, "Admin", lambda _address: self.loopback)
        monkeypatch.setattr(hooks, "scaling", MagicMock())
        monkeypatch.setattr(hooks, "read_state", lambda _admin: state_of(*(NodeState(node, "", "up") for node in self.members)))
        hooks.prepare(self.kubernetes, RELEASE, GOAL, pytest.fail)
        self.password = self.kubernetes.password("admin")
        self.server.install(3)
        for node in self.members:
            self.create_pod(node)
        self.server.on_pod_deleted = self.restart
        hooks.finish(self.kubernetes, RELEASE, GOAL, self.login)

    def create_pod(self, node):
        metadata = {"uid": str(len(self.starts)), "annotations": dict(self.server.annotations)}
        status = {"conditions": [{"type": "Ready", "status": "True"}]}
        self.server.pod_objects[f"q-{node}"] = {"metadata": metadata, "status": status}

    def restart(self, name):
        node = int(name[-1])
        root = self.directory / str(len(self.starts))
        (root / "store").mkdir(parents=True)
        (root / "store" / "CURRENT").touch()
        shared = SharedPaths(root)
        initialize(self.kubernetes, RELEASE, Pod(node, "m", "", 1 << 30, root), shared, pytest.fail)
        self.starts.append((node, "User:ANONYMOUS" in shared.environment.read_text()))
        self.create_pod(node)
        agent.Agent(self.kubernetes, RELEASE, node, shared, fake_admin).refresh()

    def login(self, _user):
        admin = fake_admin()
        if self.password != self.kubernetes.password("admin"):
            admin.quorum.voters.side_effect = admin.acls.create.side_effect = WrongLogin("wrong password")
        return admin

    def apply(self, goal):
        hooks.prepare(self.kubernetes, RELEASE, goal, self.login)
        self.server.install(goal.replicas)
        self.server.annotations |= {"quorumlog/overrides": json.dumps(goal.overrides), "quorumlog/revision": str(goal.revision)}
        hooks.finish(self.kubernetes, RELEASE, goal, self.login)

    def lose_secrets(self):
        self.server.secrets.clear()
        self.server.replicas = None


@pytest.fixture
def stage(tmp_path, monkeypatch):
    return SimulatedRelease(tmp_path, monkeypatch)


def test_a_password_reset_allows_anonymous_access_on_one_node_and_then_revokes_it(stage):
    stage.lose_secrets()
    with refused("resetAdmin=true"):
        stage.apply(GOAL)
    stage.apply(RESET)
    assert stage.starts == [(3, True), (3, False)]
    assert not {"q-reset", "q-founding"} & set(stage.server.secrets)
    assert not list(stage.directory.glob("*/new-password"))
    assert stage.server.config_maps["q-ca-cert"]["data"] == {"ca.crt": stage.kubernetes.secret("q-ca")["tls.crt"]}


def test_a_chosen_password_opens_old_volumes_through_a_node_that_is_ready(stage):
    stage.lose_secrets()
    stage.kubernetes.write_secret("q-admin", "password", {"password": "chosen"})
    stage.server.pod_objects["q-3"]["status"] = {}
    stage.apply(GOAL)
    assert (stage.password, stage.starts) == ("chosen", [(2, True), (2, False)])


def test_an_outdated_secret_does_not_bring_the_former_password_back(stage):
    stage.apply(RESET)
    stage.password = "changed by hand"
    with refused("Correct the Secret"):
        stage.apply(RESET)
    assert stage.starts == []


def test_the_next_job_continues_a_reset_that_was_killed(stage):
    stage.password = "lost"
    working = stage.loopback.users.create.side_effect
    stage.loopback.users.create.side_effect = SystemExit
    with pytest.raises(SystemExit):
        stage.apply(RESET)
    stage.loopback.users.create.side_effect = working
    stage.apply(GOAL)
    assert stage.starts[-1] == (3, False) and "q-reset" not in stage.server.secrets


def test_a_failed_password_reset_still_revokes_anonymous_access(stage):
    stage.password = "lost"
    stage.loopback.users.create.side_effect = None
    with pytest.raises(WrongLogin):
        stage.apply(RESET)
    assert stage.starts == [(3, True), (3, False)]


def test_lost_secrets_do_not_shrink_the_cluster(stage):
    stage.lose_secrets()
    stage.members += [4, 5]
    with refused("upgrade with replicas=5"):
        stage.apply(RESET)


def test_a_secret_that_is_lost_during_the_rollout_is_reported_with_its_remedy(stage, monkeypatch):
    monkeypatch.setattr(hooks, "_require_rollout", lambda *_: stage.server.secrets.pop("q-admin"))
    with refused("q-admin is missing.*resetAdmin"):
        stage.apply(GOAL)


def test_an_override_applies_once(stage):
    def check(word, revision):
        stage.server.ready = 2
        goal = replace(GOAL, template="new", overrides={"forceRestart": word}, revision=revision)
        changes.check(stage.kubernetes, RELEASE, goal)

    with refused("'true' is spent"):  # perhaps, with the chart of 0.4
        check("true", 5)
    stage.apply(GOAL)
    check("true", 6)
    stage.apply(replace(GOAL, overrides={"forceRestart": "true"}))
    with refused("'true' is spent"):
        check("true", 6)
    check("again", 6)
    check("again", 5)  # Argo CD
    with refused("only 2 of 3"):  # a rollback
        check("earlier", 4)
    stage.server.annotations["quorumlog/overrides"] = '{"forceRestart": "timed out"}'
    with refused("'true' is spent"):
        check("true", 7)


def test_a_replaced_stateful_set_does_not_repeat_a_reset(stage):
    stage.apply(RESET)
    stage.password = "changed by hand"
    stage.server.replicas = None
    with refused("Correct the Secret"):
        stage.apply(replace(RESET, revision=6))
    assert stage.starts == []


def test_a_second_rollback_does_not_return_to_maintenance(stage):
    stage.server.annotations |= {MAINTENANCE: "true", "quorumlog/revision": "6"}
    hooks.prepare(stage.kubernetes, RELEASE, GOAL, pytest.fail)
    stage.server.annotations = {"quorumlog/revision": "5"}
    with refused("revision 6 has maintenance=true"):
        changes.check(stage.kubernetes, STOPPED, replace(GOAL, revision=6))
    changes.check(stage.kubernetes, STOPPED, replace(GOAL, revision=8))
    stage.server.replicas = None  # after an uninstall, the numbers are used again
    stage.apply(GOAL)
    changes.check(stage.kubernetes, STOPPED, replace(GOAL, revision=6))


def test_a_node_gets_a_new_password_for_metrics(stage, tmp_path):
    sidecar = agent.Agent(stage.kubernetes, RELEASE, 1, SharedPaths(tmp_path), fake_admin)
    for password in ("first", "second"):
        stage.kubernetes.write_secret("q-metrics", "password", {"password": password}, replace=True)
        sidecar.refresh()
        assert SharedPaths(tmp_path).http_users.read_text() == f"metrics:{password}\n"


def test_maintenance_replaces_all_pods_without_a_quorum(stage):
    stage.server.ready = 1
    hooks.prepare(stage.kubernetes, STOPPED, replace(GOAL, template="new"), pytest.fail)
    stage.server.annotations[MAINTENANCE] = "true"
    stage.server.roll_out()
    hooks.finish(stage.kubernetes, STOPPED, GOAL, pytest.fail)
    del stage.server.annotations[MAINTENANCE]
    stage.apply(GOAL)
    assert [node for node, _ in stage.starts] == [1, 2, 3] * 2


def test_maintenance_removes_no_node_and_does_not_return_with_a_rollback(stage):
    stage.apply(replace(GOAL, replicas=4))
    with refused("keep replicas=4"):
        changes.check(stage.kubernetes, STOPPED, GOAL)
    with refused("revision 4 has maintenance=true"):
        changes.check(stage.kubernetes, STOPPED, replace(GOAL, replicas=4, revision=4))


def test_an_installation_for_a_restore_has_settings_but_begins_no_cluster(tmp_path):
    kubernetes = Kubernetes(STOPPED, ApiServer().send)
    hooks.prepare(kubernetes, STOPPED, GOAL, pytest.fail)
    assert kubernetes.secret("q-founding") is None
    initialize(kubernetes, STOPPED, Pod(2, "m", 'zone "ä"', 1 << 30, tmp_path / "data"), SharedPaths(tmp_path), pytest.fail)
    config = load_config(file=str(SharedPaths(tmp_path).config), environment={})
    assert (config.node_id, config.rack, config.http_tls) == (2, 'zone "ä"', True)
