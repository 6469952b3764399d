"""The container beside a pod's nodes. It passes renewed credentials on, and drains the nodes before the pod stops."""

import logging
import threading
from collections.abc import Callable

from quorumlog.admin import Admin
from quorumlog.admin.configs import ALL_BROKERS, Change, Operation
from quorumlog.admin.diagnosis.departure import find_verdict, verdict_of_jobs
from quorumlog.admin.diagnosis.state import read_state
from quorumlog.admin.evacuation import wait_for_handover
from quorumlog.admin.nodes import DRAINED, Host, ids_of, name_of
from quorumlog.host.files import try_lock

from .api import Forbidden, Kubernetes
from .release import ADMIN, FOUNDING, RESET_ADDRESS, ChartError, Release, nodes_of_pod
from .shared import SharedPaths
from .waiting import FAILURES, PAUSE_S, retry_step

REFRESH_S = 20.0
OUTAGE_S = 20.0  # a cluster that has no quorum for so long gains nothing from a drain

logger = logging.getLogger(__name__)


class Agent:
    """The sidecar of a pod, which refreshes the certificates of its nodes, and drains them together before the pod stops.

    `node` is the number of the pod.
    """

    def __init__(
        self, kubernetes: Kubernetes, release: Release, node: int, shared: SharedPaths, connect: Callable[[], Admin]
    ) -> None:
        self._kubernetes = kubernetes
        self._release = release
        self._node = node
        nodes = tuple(nodes_of_pod(node, release.nodes_per_pod))
        self._subject = Host(release.pod_name(node), nodes) if len(nodes) > 1 else node
        self._shared = shared
        self._connect = connect
        self._is_in_service = False

    def run(self, stopping: threading.Event) -> None:
        """Refresh the node's certificate periodically until `stopping` is set, and then drain the node."""
        with self._shared.lock.open() as lock:
            try_lock(lock.fileno())
            while not stopping.is_set():
                try:
                    self.refresh()
                except FAILURES as error:
                    logger.warning("%s", error)
                stopping.wait(REFRESH_S if self._is_in_service else PAUSE_S)
            self.drain()

    def refresh(self) -> None:
        """Fetch the node's current credentials, and return the node to service, even if the fetch fails."""
        try:
            self._shared.fetch_certificate(self._kubernetes, self._release, self._node)
            self._shared.fetch_metrics_user(self._kubernetes, self._release)
        finally:
            if self._shared.new_password.exists():
                self._reset_admin()
            if not self._is_in_service:
                self._enter_service()

    def _reset_admin(self) -> None:
        """Set the admin's password through the listener that the node has for this purpose: see `admin_reset`."""
        with Admin(RESET_ADDRESS) as admin:
            admin.users.create(ADMIN, self._shared.new_password.read_text("utf-8"), replace=ADMIN in admin.users.all())
        self._shared.new_password.unlink()
        logger.info("the user %s has the password of its Secret", ADMIN)

    def _enter_service(self) -> None:
        """End the drain of the previous pod. A decommission continues."""
        if self._shared.first_password.exists():
            if self._kubernetes.secret(self._release.secret(FOUNDING)) is not None:
                return
            self._shared.first_password.unlink()
        with self._connect() as admin:
            admin.configs.alter(ALL_BROKERS, [Change(DRAINED, Operation.SUBTRACT, ",".join(map(str, ids_of(self._subject))))])
        self._is_in_service = True
        logger.info("%s is in service", name_of(self._subject))

    def drain(self) -> None:
        """Drain the node, and wait until it can stop safely or waiting is useless. Kubernetes stops the pod in any case."""
        with self._connect() as admin:
            try:
                retry_step(lambda: self._require_safety(admin), self._release.drain_seconds)
            except ChartError as error:
                logger.warning("%s stops although %s", name_of(self._subject), error)
            else:
                logger.info("%s stops", name_of(self._subject))

    def _require_safety(self, admin: Admin) -> None:
        try:
            reasons = retry_step(lambda: [] if self._is_cluster_stopping() else reasons_to_wait(admin, self._subject), OUTAGE_S)
        except FAILURES as error:
            logger.warning("%s cannot be drained: %s", name_of(self._subject), error)
            return
        if reasons:
            raise ChartError("; ".join(reasons))

    def _is_cluster_stopping(self) -> bool:
        """Return whether the whole cluster is stopping, for an uninstall, a scale to zero or maintenance."""
        try:
            nodes = self._kubernetes.stateful_set()
        except ChartError as error:
            return isinstance(error, Forbidden)  # an uninstall has deleted the service account
        return nodes is None or nodes.replicas == 0 or nodes.maintenance


def reasons_to_wait(admin: Admin, subject: int | Host) -> list[str]:
    """Drain a node or a host unless it is down, and return what it should wait for. Raises AdminError."""
    state = read_state(admin)
    registered = [node for node in state.summary.nodes if node.id in ids_of(subject)]
    if not any(node.state in ("up", "no answer") for node in registered):
        return []
    if isinstance(subject, Host):  # a node that has never started cannot be drained
        subject = Host(subject.name, tuple(node.id for node in registered))
    admin.nodes.drain(subject)
    if any(node.leads for node in registered):
        wait_for_handover(admin, subject)  # a leader keeps delivering new jobs
    summary = state.summary
    is_whole = len(state.up) == len(summary.nodes) and not summary.not_whole and not summary.uncounted_voters
    # If a whole cluster needs the node, a topic has too few replicas, and no wait changes that.
    verdict = (verdict_of_jobs if is_whole else find_verdict)(admin, subject)
    return [] if verdict.is_final else verdict.reasons + verdict.warnings
