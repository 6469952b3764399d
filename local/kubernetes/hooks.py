"""The jobs before and after each installation, upgrade and rollback. They do not need to know which of these it is."""

import datetime
import logging
from collections.abc import Callable
from functools import partial

from quorumlog.admin import Admin, AdminError, evacuation
from quorumlog.admin.acls import CLUSTER_NAME, WILDCARD, Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.diagnosis.state import read_state
from quorumlog.admin.errors import WrongLogin

from . import admin_reset, changes, scaling
from .api import Kubernetes
from .credentials import create_passwords, issue_certificates, publish_ca, require_admin_secret
from .release import ADMIN, AGENT, FOUNDING, ChartError, DesiredState, Release, pod_of, position_of
from .settings import check_settings
from .waiting import START_S, retry_step

REMOVAL_S = 60.0
AGENT_ACLS = [  # enough to drain a node, and to see whether it can stop
    Acl(kind, PatternType.LITERAL, name, f"User:{AGENT}", WILDCARD, operation, Permission.ALLOW)
    for kind, name, operations in (
        (ResourceType.CLUSTER, CLUSTER_NAME, (Operation.DESCRIBE, Operation.ALTER_CONFIGS, Operation.ALTER)),
        (ResourceType.TOPIC, WILDCARD, (Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS)),
    )
    for operation in operations
]

Login = Callable[[str], Admin]  # as this user

logger = logging.getLogger(__name__)


def prepare(kubernetes: Kubernetes, release: Release, goal: DesiredState, login: Login) -> None:
    """Run the hook before Helm applies a release: validate it, create its Secrets, and vacate the nodes to be removed.

    Only a scale-down needs the cluster, so that an upgrade or a rollback can repair one that is down.
    """
    check_settings(release)
    changes.check(kubernetes, release, goal)
    changes.create_record(kubernetes, release)
    changes.record_spent_values(kubernetes, release)
    nodes = kubernetes.stateful_set()
    resets_admin = changes.is_requested("resetAdmin", nodes, goal, changes.spent_values(kubernetes, release))
    create_passwords(kubernetes, release, resets_admin=resets_admin)
    issue_certificates(kubernetes, release, goal, datetime.datetime.now(datetime.UTC))
    publish_ca(kubernetes, release, goal)
    shrinks = nodes and (nodes.replicas > goal.replicas or nodes.nodes_per_pod > release.nodes_per_pod)
    if nodes and shrinks and not (nodes.maintenance or release.maintenance):
        with login(ADMIN) as admin:
            scaling.vacate(admin, goal.replicas, release.nodes_per_pod)
    # Without a record, the volumes can be older than the Secrets.
    if release.can_recover and (resets_admin or not changes.has_record(kubernetes, release)):
        admin_reset.permit(kubernetes, release)


def finish(kubernetes: Kubernetes, release: Release, goal: DesiredState, login: Login) -> None:
    """Run the hook after Helm has applied a release: wait for the rollout, remove vacated nodes, and fill new ones."""
    if release.can_recover:
        retry_step(partial(_switch_maintenance, kubernetes, release, goal), START_S)
        changes.record_spent_values(kubernetes, release)
        if release.maintenance:
            retry_step(partial(_require_rollout, kubernetes, goal), START_S)
            logger.info("%d pods are ready for maintenance, and no node runs", goal.replicas)
            return
        admin_reset.reset_if_locked_out(kubernetes, release, partial(login, ADMIN))
    retry_step(partial(_admit_agents, kubernetes, login), START_S)
    kubernetes.delete_secret(release.secret(FOUNDING))
    if release.can_recover:
        admin_reset.conclude(kubernetes, release)
    publish_ca(kubernetes, release, goal)
    retry_step(partial(_require_rollout, kubernetes, goal), goal.replicas * (START_S + release.drain_seconds))
    require_admin_secret(kubernetes, release)
    with login(ADMIN) as admin:
        if not changes.has_record(kubernetes, release):
            _require_all_members(admin, release, goal)
        for node in scaling.vacate(admin, goal.replicas, release.nodes_per_pod):
            retry_step(partial(evacuation.remove, admin, node), REMOVAL_S)
            logger.info("node %d is removed", node)
        changes.record(kubernetes, release, goal)
        scaling.fill_new_nodes(admin)
    logger.info("%d nodes are ready", goal.replicas * release.nodes_per_pod)


def _switch_maintenance(kubernetes: Kubernetes, release: Release, goal: DesiredState) -> None:
    """Replace all pods together when maintenance begins or ends. Raises ChartError until the former pods are gone.

    Kubernetes would wait for each pod, but a single node never becomes ready.
    """
    nodes = kubernetes.stateful_set()
    if nodes is None or nodes.maintenance != release.maintenance:
        raise ChartError("the StatefulSet does not have the value `maintenance` of this release")
    pods = {node: kubernetes.pod(node) for node in range(1, goal.replicas + 1)}
    outdated = {node: pod for node, pod in pods.items() if pod and pod.maintenance != release.maintenance}
    for node, pod in outdated.items():
        kubernetes.delete_pod(node, pod.uid)
    if outdated:
        raise ChartError("the former pods are stopping")


def _require_all_members(admin: Admin, release: Release, goal: DesiredState) -> None:
    """Refuse to remove nodes only because the value of `replicas` or `nodesPerPod` was lost with the Secrets."""
    leaving = {node for node, service in admin.nodes.services().items() if service.word == "decommissioned"}
    members = [node.id for node in read_state(admin).summary.nodes if node.id not in leaving]
    for name, number_of, limit in (("replicas", pod_of, goal.replicas), ("nodesPerPod", position_of, release.nodes_per_pod)):
        if members and number_of(highest := max(members, key=number_of)) > limit:
            raise ChartError(f"the cluster on these volumes has a node {highest}: upgrade with {name}={number_of(highest)}")


def _admit_agents(kubernetes: Kubernetes, login: Login) -> None:
    """Create the agents' ACLs, and create or replace their user unless it can log in already."""
    with login(ADMIN) as admin:
        try:
            admin.acls.create(AGENT_ACLS)
        except WrongLogin as error:
            raise ChartError(
                f"the cluster refuses the password in the Secret of the user {ADMIN}. Correct the Secret, or apply its password "
                "with resetAdmin=true (another word if that value was used before)"
            ) from error
        exists = AGENT in admin.users.all()
        if not (exists and _accepts_agent(login)):
            admin.users.create(AGENT, kubernetes.password(AGENT), replace=exists)


def _accepts_agent(login: Login) -> bool:
    try:
        with login(AGENT) as agent:
            agent.quorum.voters()
    except AdminError:
        return False
    return True


def _require_rollout(kubernetes: Kubernetes, goal: DesiredState) -> None:
    nodes = kubernetes.stateful_set()
    if nodes is None or nodes.replicas != goal.replicas:
        raise ChartError(f"the StatefulSet does not have the {goal.replicas} replicas of this release")
    if not nodes.is_rolled_out:
        raise ChartError(f"the rollout is not complete; {nodes.ready} pods are ready")
