"""Decides which cluster a command without an address uses: the standard cluster, or else the development cluster.

A cluster counts from its start until it is stopped. The death of its nodes must not move the commands to the other one.

    standard cluster               development cluster    a command uses    it could also mean
    any                            stopped                standard
    up                             up                     standard          development
    stopped                        up                     development
    silent, and perhaps stopped    up                     development       standard
"""

import contextlib
import os
from dataclasses import dataclass
from pathlib import Path

from quorumlog.admin.settings.servers import OPEN, Security
from quorumlog.local.development import development_directory
from quorumlog.local.layout import HOST, is_free, read_layout
from quorumlog.local.standard_cluster import Deployment, is_compose_up, standard_ports

SEEN_FILE = "standard-cluster.json"  # in the development cluster's directory: the deployment that has run beside it


@dataclass(frozen=True, slots=True)
class Candidate:
    """A cluster that a command without an address could mean: one on this machine, or that of the profile in use.

    `properties` has the login of a cluster on this machine, if it needs one.
    """

    addresses: str
    is_development: bool = False
    properties: Path | None = None
    profile: str = ""

    def __str__(self) -> str:
        kind = f"profile {self.profile}" if self.profile else "development cluster" if self.is_development else "cluster"
        return f"the {kind} at {self.addresses.partition(',')[0]}"

    @property
    def nodes(self) -> set[str]:
        """The addresses of the nodes, with one spelling for this machine."""
        return {address.strip().replace("localhost:", f"{HOST}:") for address in self.addresses.split(",")}


@dataclass(frozen=True, slots=True)
class DefaultCluster:
    """The cluster that a command without an address uses, and the other one if two could be meant."""

    chosen: Candidate
    other: Candidate | None = None


def find_default_cluster(security: Security = OPEN, *, may_be_development: bool = True) -> DefaultCluster:
    """Return the cluster for a command without an address. `security` is how the command would log in to the standard one."""
    ports = standard_ports(security)
    standard = Candidate(",".join(f"{HOST}:{port}" for port in ports))
    development = _development_cluster() if may_be_development else None
    if development is None:
        return DefaultCluster(standard)
    if development.addresses.partition(",")[0] == f"{HOST}:{ports[0]}":  # it was started with the standard ports
        return DefaultCluster(development)
    is_standard_up = _is_standard_up(ports)
    if is_standard_up is None:
        return DefaultCluster(development, other=standard)
    return DefaultCluster(standard, other=development) if is_standard_up else DefaultCluster(development)


def beside_local_clusters(chosen: Candidate) -> DefaultCluster:
    """Return the cluster of a profile, with another one that is up on this machine if there is any."""
    default = find_default_cluster()
    for local in filter(None, (default.chosen, default.other)):
        is_up = local.is_development or not all(is_free(int(address.rpartition(":")[2])) for address in local.nodes)
        if is_up and local.nodes.isdisjoint(chosen.nodes):
            return DefaultCluster(chosen, other=local)
    return DefaultCluster(chosen)


def forget_standard_cluster() -> None:
    """Forget which deployment was seen at the standard ports."""
    with contextlib.suppress(OSError):
        (development_directory() / SEEN_FILE).unlink()


def _is_standard_up(ports: list[int]) -> bool | None:
    """Return whether the standard cluster is up, or None if that is unknown. Its deployment is saved while a node is alive."""
    path = development_directory() / SEEN_FILE
    seen = Deployment.read(path)
    if not all(map(is_free, ports)):
        deployment = Deployment.find()
        if deployment != seen:
            with contextlib.suppress(OSError):  # the commands must also work on a full disk
                deployment.write(path)
        return True
    if seen is None:
        return bool(is_compose_up())
    is_up = seen.is_up()
    if is_up is False:
        forget_standard_cluster()
    return is_up


def _development_cluster() -> Candidate | None:
    """Return the development cluster, or None if it is stopped or QUORUMLOG_LOCAL_DIR names another cluster."""
    directory = development_directory()
    try:
        started_at = os.path.getmtime(directory / "cluster.json")
    except OSError:
        return None
    if os.path.realpath(os.path.expanduser(os.environ.get("QUORUMLOG_LOCAL_DIR") or directory)) != str(directory):
        return None
    layout = read_layout(directory)
    if layout is None:
        return None
    # Each command calls this function, and most do not need these modules.
    import psutil

    from quorumlog.local.processes import find_process

    nodes = layout.nodes(directory)
    if not any(find_process(node.run_words) for node in nodes):
        has_lost_ports = not all(is_free(node.kafka_port) for node in nodes)
        if has_lost_ports or started_at < psutil.boot_time():
            return None
    properties = directory / "client.properties"  # of `local up --secure`
    addresses = ",".join(node.kafka for node in nodes)
    return Candidate(addresses, is_development=True, properties=properties if properties.exists() else None)
