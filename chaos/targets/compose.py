"""The target of a compose project. It needs only `docker`, because Compose labels its containers."""

import json
import os
import shlex
import tempfile
from dataclasses import dataclass
from itertools import combinations
from pathlib import Path
from typing import Any

from quorumlog.admin.settings.choice import PropertySource, choose
from quorumlog.admin.settings.servers import Servers, servers_of
from quorumlog.chaos.container import OWN_CONTAINER, SOCKET
from quorumlog.chaos.errors import ChaosError
from quorumlog.chaos.programs import run_program
from quorumlog.node.config.kafka.given import read_variables
from quorumlog.node.config.kafka.images import IN_IMAGE

from .target import FILL, Action, Target

PROJECT = "com.docker.compose.project"
KAFKA_NAMES = {
    "NODE_ID": ("node.id", "broker.id"),
    "CLUSTER_ID": ("cluster.id", "kraft.cluster.id"),
    "KAFKA_ADVERTISED": ("advertised.listeners",),
}
CUT_PROGRAM = ("python", "-m", "quorumlog.chaos.container.cut")
FILL_PROGRAM = ("python", "-m", "quorumlog.chaos.container.fill")


@dataclass(frozen=True, slots=True)
class Container:
    """A container as `docker inspect` describes it."""

    fields: dict[str, Any]

    @property
    def name(self) -> str:
        return str(self.fields["Name"]).lstrip("/")

    def label(self, name: str) -> str:
        return str(self.fields["Config"]["Labels"].get(name, ""))

    def setting(self, name: str) -> str:
        """Return the value of the variable QUORUMLOG_`name`, or in our image that of Kafka's variable with the same meaning."""
        entries = (str(entry).partition("=") for entry in self.fields["Config"]["Env"] or ())
        variables = {key: value for key, _, value in entries}
        of_kafka = dict(read_variables(variables)) if IN_IMAGE in variables else {}
        translated = next((of_kafka[kafka_name].value for kafka_name in KAFKA_NAMES.get(name, ()) if kafka_name in of_kafka), "")
        return variables.get(f"QUORUMLOG_{name}", translated)

    @property
    def addresses(self) -> list[str]:
        return [listener.strip().rpartition("://")[2] for listener in self.setting("KAFKA_ADVERTISED").split(",") if listener]

    @property
    def published_addresses(self) -> list[str]:
        bindings = self.fields["NetworkSettings"]["Ports"] or {}
        ports = {binding["HostPort"] for of_port in bindings.values() for binding in of_port or ()}
        published = [address for address in self.addresses if address.rpartition(":")[2] in ports]
        internal = self.addresses_for(self) if len(published) > 1 else []
        return sorted(published, key=lambda address: address in internal)  # the host cannot resolve a container's name

    @property
    def networks(self) -> dict[str, Any]:
        return dict(self.fields["NetworkSettings"]["Networks"])

    def addresses_for(self, client: Container | None) -> list[str]:
        """Return the advertised addresses that another container can reach, or the host if `client` is None."""
        if client is None:
            return self.published_addresses
        hosts = set()
        for network in self.networks.keys() & client.networks.keys():
            endpoint = self.networks[network]
            hosts |= {self.name, self.fields["Config"]["Hostname"], endpoint["IPAddress"], *(endpoint["Aliases"] or ())}
        return [address for address in self.addresses if address.rpartition(":")[0] in hosts]


def compose_target(project: str, *, needs_servers: bool) -> Target:
    """Return the target for a project, or for that of the current directory if the name is empty. Raises ChaosError.

    In the service `chaos`, the target is always the project of that service.
    """
    client = _own_container()
    if client is not None:
        # All projects have the same internal addresses, so no later check would notice that the load runs on another one.
        if project not in ("", client.label(PROJECT)):
            raise ChaosError(f"this container can only test its own project, {client.label(PROJECT)}: give Compose -p {project}")
        project = client.label(PROJECT)
    containers = _containers_of(project or os.environ.get("COMPOSE_PROJECT_NAME", ""))
    nodes = {int(container.setting("NODE_ID")): container for container in containers}
    if len(nodes) < len(containers):
        raise ChaosError("several containers of the project have the same node id: name the nodes with --stop and --start")
    for node, container in nodes.items():
        if (state := container.fields["State"]["Status"]) != "running":
            verb = "unpause" if state == "paused" else "start"
            raise ChaosError(f"node {node} is down already ({state}). First run: docker {verb} {container.name}")
    return Target(
        f"the compose project {containers[0].label(PROJECT)}",
        {node: _actions(container) for node, container in nodes.items()},
        containers[0].setting("CLUSTER_ID") or None,
        {node: container.addresses for node, container in nodes.items() if container.addresses},
        _servers(containers, client) if needs_servers else None,
        cuts=_cuts(nodes),
    )


def _own_container() -> Container | None:
    """Return the container of the service `chaos` if this process runs in it."""
    container_id = os.environ.get(OWN_CONTAINER)
    if not container_id:
        return None
    if not Path(SOCKET).is_socket():
        raise ChaosError(
            f"this container has no access to Docker. Run: docker compose run --rm -v /var/run/docker.sock:{SOCKET} chaos"
        )
    containers = _inspect([container_id])
    if not containers or not containers[0].label(PROJECT):
        raise ChaosError(f"the Docker at {SOCKET} has no container {container_id} of Compose: mount the socket that Compose uses")
    return containers[0]


def _inspect(ids: list[str]) -> list[Container]:
    # The status is 1 if some container was removed in between.
    described = json.loads(run_program(["docker", "inspect", *ids], statuses=(0, 1)) or "[]") if ids else []
    return list(map(Container, described))


def _containers_of(project: str) -> list[Container]:
    ids = run_program(["docker", "ps", "--all", "--quiet", "--filter", f"label={PROJECT}"]).split()
    nodes = [
        container
        for container in _inspect(ids)
        if container.setting("NODE_ID").isdecimal() and container.label("com.docker.compose.oneoff") != "True"
    ]
    if project:
        chosen = [node for node in nodes if node.label(PROJECT) == project]
    else:
        chosen = [node for node in nodes if (path := node.label(f"{PROJECT}.working_dir")) and Path(path).resolve() == Path.cwd()]
    if len({node.label(PROJECT) for node in chosen}) == 1:
        return sorted(chosen, key=lambda node: node.name)
    problem = (
        f"the compose project {project!r} has no nodes" if project else "this directory has no single compose project with nodes"
    )
    known = ", ".join(sorted({node.label(PROJECT) for node in nodes}))
    alternative = f", or give --compose one of {known}" if known and OWN_CONTAINER not in os.environ else ""
    raise ChaosError(f"{problem}: start the nodes with `docker compose up -d`{alternative}")


def _actions(container: Container) -> dict[str, Action]:
    name = container.name
    actions = {
        "kill": Action(("docker", "kill", name), ("docker", "start", name)),
        "stop": Action(("docker", "stop", name), ("docker", "start", name)),
        "pause": Action(("docker", "pause", name), ("docker", "unpause", name)),
        FILL: _filling(container),
    }
    networks = container.networks
    if len(networks) == 1 and "host" not in networks:
        [(network, endpoint)] = networks.items()
        options = [f"--alias={alias}" for alias in endpoint["Aliases"] or ()]
        fixed = endpoint.get("IPAMConfig") or {}
        options += [
            f"--{option}={fixed[key]}" for option, key in (("ip", "IPv4Address"), ("ip6", "IPv6Address")) if fixed.get(key)
        ]
        actions["isolate"] = Action(
            ("docker", "network", "disconnect", network, name), ("docker", "network", "connect", *options, network, name)
        )
    return actions


def _filling(container: Container) -> Action:
    """Return the action that fills a node's disk. It runs in a container of its own, because the node's may exit."""
    config = container.fields["Config"]
    options = ("--rm", "--network=none", f"--user={config['User']}", f"--volumes-from={container.name}")
    program = ("docker", "run", *options, config["Image"], *FILL_PROGRAM)
    directory = container.setting("DATA_DIR")
    undo = f"{shlex.join([*program, 'free', directory])} && docker start {container.name}"
    return Action((*program, "fill", directory), ("sh", "-c", undo), check=(*program, "check", directory))


def _cuts(nodes: dict[int, Container]) -> dict[tuple[int, int], Action]:
    """Return the action that cuts each link, or none unless all nodes are in one network, and only by IPv4."""
    endpoints = [(name, endpoint) for container in nodes.values() for name, endpoint in container.networks.items()]
    has_only_ipv4 = all(endpoint.get("IPAddress") and not endpoint.get("GlobalIPv6Address") for _, endpoint in endpoints)
    if len({name for name, _ in endpoints}) != 1 or len(endpoints) != len(nodes) or not has_only_ipv4:
        return {}
    cuts = {}
    for one, other in combinations(sorted(nodes), 2):
        [endpoint] = nodes[other].networks.values()
        options = ("--rm", "--user=0", "--cap-drop=ALL", "--cap-add=NET_ADMIN", f"--network=container:{nodes[one].name}")
        program = ("docker", "run", *options, nodes[one].fields["Config"]["Image"], *CUT_PROGRAM)
        cuts[one, other] = Action((*program, "drop", endpoint["IPAddress"]), (*program, "restore", endpoint["IPAddress"]))
    return cuts


def _servers(containers: list[Container], client: Container | None) -> Servers:
    """Return the addresses for the host or a container, with the login that the commands in the containers use."""
    if hidden := [container.name for container in containers if not container.addresses_for(client)]:
        missing = "address in the network of this container" if client else "published port"
        raise ChaosError(f"{hidden[0]} advertises no {missing}: check its network, or give --bootstrap-server")
    addresses = ",".join(container.addresses_for(client)[0] for container in containers)
    path = containers[0].setting("COMMAND_CONFIG")
    if not path:
        return choose(addresses, are_given=True, source=None)
    read = ("docker", "exec", containers[0].name, "cat")
    with tempfile.NamedTemporaryFile("w", encoding="utf-8") as copy:
        copy.write(run_program([*read, path]))
        copy.flush()
        properties = PropertySource(copy.name, is_option=True).read()
    if ca_path := properties.pop("ssl.ca.location", ""):
        properties["ssl.ca.pem"] = run_program([*read, ca_path])
    return servers_of(properties | {"bootstrap.servers": addresses})
