"""The init container of a node's pod: it writes what the node needs, and decides whether an empty volume may be formatted."""

import json
import logging
import shlex
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from quorumlog.admin import Admin, AdminError
from quorumlog.node.config import ENVIRONMENT_PREFIX
from quorumlog.node.data_directory import STORE_DIRECTORY
from quorumlog.wire.wording import counted

from .api import Kubernetes
from .release import ADMIN, FIRST_VOTERS, FOUNDING, RESET, ChartError, Release, nodes_of_pod
from .settings import DATA_DIR, node_settings, with_reset_listener
from .shared import SharedPaths

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Pod:
    """The facts about a node's pod that its init container needs."""

    node: int  # the number of the pod, which is the id of its first node
    machine: str
    zone: str  # Kubernetes copies it from the machine since version 1.35
    memory_bytes: int
    data_dir: Path = DATA_DIR
    has_ipv6: bool = False  # as its first address, which probes and Services use


def initialize(kubernetes: Kubernetes, release: Release, pod: Pod, shared: SharedPaths, connect: Callable[[], Admin]) -> None:
    """Write the certificates and settings of the pod's nodes to the shared directory. Raises ChartError while they must wait."""
    if (nodes := kubernetes.stateful_set()) and pod.node > nodes.declared:
        raise ChartError(
            f"the release has {counted(nodes.declared, 'node')}: change the value `replicas` instead of using `kubectl scale`"
        )
    shared.fetch_certificate(kubernetes, release, pod.node)
    shared.fetch_metrics_user(kubernetes, release)
    rack = kubernetes.machine_label(pod.machine, release.rack_label) if release.rack_label else pod.zone
    settings = {
        node: node_settings(release, node, shared, rack=rack, memory_bytes=pod.memory_bytes, has_ipv6=pod.has_ipv6)
        for node in nodes_of_pod(pod.node, release.nodes_per_pod)
    }
    if release.maintenance:
        for node, of_node in settings.items():
            del of_node["http_advertised"]  # no command needs it, and those of the last release refuse it in a file
            config = "".join(f"{name} = {json.dumps(value, ensure_ascii=False)}\n" for name, value in of_node.items())
            shared.config_of(node).write_text(config, "utf-8")
            logger.info("node %d stays stopped for maintenance; its settings are in %s", node, shared.config_of(node))
        return
    reset = kubernetes.secret(release.secret(RESET)) if release.can_recover else None
    if reset and reset["node"] == str(pod.node) and "password" in reset:
        shared.new_password.write_text(reset["password"], "utf-8")
        settings[pod.node] = with_reset_listener(settings[pod.node])
    has_store = any((pod.data_dir / STORE_DIRECTORY).glob("*"))  # of the first node: the others never vote, or begin a cluster
    if kubernetes.secret(release.secret(FOUNDING)) is None:
        if not has_store:
            _require_cluster(connect)
        for of_node in settings.values():
            of_node["replaced_disk"] = "yes"  # the other voters still admit a new disk before it votes
    elif pod.node in FIRST_VOTERS:
        shared.first_password.write_text(kubernetes.password(FOUNDING), "utf-8")
        settings[pod.node]["add_scram"] = f"SCRAM-SHA-512=[name={ADMIN},passwordfile={shared.first_password}]"
    for node, of_node in settings.items():
        shared.environment_of(node).write_text(_exports(release, of_node), "utf-8")
    shared.lock.touch()
    logger.info("node %d starts with %s", pod.node, "its volume" if has_store else "a volume without a store")


def _exports(release: Release, settings: dict[str, str]) -> str:
    """Return a node's settings as commands for `sh`. A pod with one node keeps a `host` that the value `env` gives it."""
    lines = []
    for name, value in settings.items():
        variable = f"{ENVIRONMENT_PREFIX}{name.upper()}"
        is_default = name == "host" and name not in release.settings and release.nodes_per_pod == 1
        lines.append(
            f"export {variable}=${{{variable}:-{value}}}\n" if is_default else f"export {variable}={shlex.quote(value)}\n"
        )
    return "".join(lines)


def _require_cluster(connect: Callable[[], Admin]) -> None:
    """Raise ChartError unless the cluster has a quorum.

    Otherwise the first voters could begin a second cluster, if all of them have lost their volumes or their stores.
    """
    try:
        with connect() as admin:
            admin.quorum.voters()
    except AdminError as error:
        raise ChartError(
            f"the volume is empty or has lost its store, so the node starts only when the others have a quorum: {error}"
        ) from error
