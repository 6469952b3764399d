"""The file `host.toml`: which nodes run on this machine, and with which settings. docs/operations/hosts.md explains the keys.

The file either lists `node_ids`, or has `nodes`: then the ids follow from the host's number (`numbering.py`). The node at index i
of `node_ids`, or of all ids of the host, uses these ports:

    base_port + i           Kafka clients
    base_port + i + 100     other nodes
    base_port + i + 200     HTTP of the node
    base_port + 199         HTTP of the host: whether all of its nodes are ready
"""

import difflib
import os
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import MISSING, dataclass, field, fields, replace
from pathlib import Path
from typing import Any, get_args, get_origin, get_type_hints

from quorumlog.host.peer_identity import NODES_MAX, certificate_name, host_name, host_number_of, is_loopback, nodes_of_host
from quorumlog.host.text import TextError, expand_path, parse_toml, prefix_with_location, read_text
from quorumlog.local.hosting.numbering import check_voters_stay, chosen_nodes, earlier_nodes, entries, number_in
from quorumlog.local.hosting.resources import Resources, read_resources
from quorumlog.local.layout import (
    DEFAULT_BASE_PORT,
    HTTP_PORT_OFFSET,
    PEER_PORT_OFFSET,
    LocalClusterError,
    voter_count,
)
from quorumlog.node.config import ConfigError, load_config
from quorumlog.node.config.budgets import MEMORY_BYTES_MIN

AUTO = "auto"
VOTING_HOSTS = 3  # also of five hosts or more, so that a longer list does not change the voters
READINESS_PORT_OFFSET = 199
ANYWHERE = "0.0.0.0"
BOTH_NODES = re.compile(r"^nodes *=.*^\[nodes\.", re.MULTILINE | re.DOTALL)  # which is not valid TOML
WITH_SECRETS = ("first_user", "settings", "node")


@dataclass(frozen=True, slots=True, kw_only=True)
class HostFile:
    """The content of `host.toml`, with one field for each key."""

    cluster_id: str
    host: str  # the name by which clients and other machines reach this one
    hosts: list[str] = field(default_factory=list)  # all machines; the position of one is its number
    nodes: int | str = 0  # how many, or AUTO; 0 with node_ids
    node_ids: list[int] = field(default_factory=list)  # unique in the cluster
    data_dir: str
    voters: str = ""  # by default, the first nodes of the first hosts; with node_ids, this machine has the whole cluster
    rack: str = ""
    base_port: int = DEFAULT_BASE_PORT
    certs_dir: str = ""
    kafka_protocol: str = ""  # of the clients; by default SASL_SSL with certs_dir, or else PLAINTEXT
    first_user: str = ""  # as --add-scram of `quorumlog format`
    pin_cores: bool = False
    settings: dict[str, Any] = field(default_factory=dict)  # of all nodes
    node: dict[str, dict[str, Any]] = field(default_factory=dict)  # node id -> settings of this node only

    @property
    def number(self) -> int | None:
        """The number of this host; None with node_ids."""
        return number_in(self.hosts, self.host) if self.nodes else None


@dataclass(frozen=True, slots=True)
class HostedNode:
    """One node of the machine, with its settings as in its own configuration file."""

    node_id: int
    settings: Mapping[str, Any]
    config_file: Path
    http: str  # host:port at which this machine reaches it
    is_new: bool = False  # it has no data yet

    @property
    def format_arguments(self) -> list[str]:
        """The command-line arguments that format this node's data directory.

        They format it only for a new cluster: in an existing cluster, an empty directory means a lost disk.
        """
        settings = self.settings
        identity = [f"--cluster-id={settings['cluster_id']}", f"--node-id={self.node_id}"]
        return ["format", f"--data-dir={settings['data_dir']}", *identity, "--ignore-formatted", "--only-new-cluster"]

    @property
    def run_arguments(self) -> list[str]:
        return ["run", "--config", str(self.config_file)]


def read_host_file(path: Path) -> HostFile:
    """Read and validate `host.toml`. Raises LocalClusterError that names the key, its value, and what is allowed."""
    text = ""
    try:
        text = read_text(path)
        return parse_host_file(parse_toml(text, str(path)))
    except TextError as error:
        advice = ". Beside nodes, the settings of a node belong under [node.ID]" if BOTH_NODES.search(text) else ""
        raise LocalClusterError(f"{error}{advice}") from error
    except LocalClusterError as error:
        raise LocalClusterError(prefix_with_location(str(error), text, str(path))) from error


def parse_host_file(values: Mapping[str, Any]) -> HostFile:
    """Validate the parsed TOML of `host.toml`, and return it as a HostFile. Raises LocalClusterError."""
    known_fields = {declared.name: declared for declared in fields(HostFile)}
    hints = get_type_hints(HostFile)
    values = _with_checked_nodes(values)
    for name, value in values.items():
        if name not in known_fields:
            nearest = difflib.get_close_matches(name, known_fields, n=1)
            guess = f"did you mean {nearest[0]!r}?" if nearest else "settings of nodes belong under [settings]."
            raise LocalClusterError(f"unknown key {name!r}; {guess} Known are {', '.join(known_fields)}")
        if name != "nodes" and not _has_type(hints[name], value):
            shown = "of another type" if name in WITH_SECRETS else repr(value)
            raise LocalClusterError(f"{name} is {shown}; expected {_name_of(hints[name])}")
    for name, declared in known_fields.items():
        if name not in values and declared.default is MISSING and declared.default_factory is MISSING:
            raise LocalClusterError(f"{name} is not set")
    file = HostFile(**values)
    file = replace(file, host=file.host.strip(), data_dir=expand_path(file.data_dir), certs_dir=expand_path(file.certs_dir))
    if ("nodes" in values) == ("node_ids" in values):
        raise LocalClusterError(f'expected either nodes, such as nodes = "{AUTO}", or node_ids')
    if file.nodes:
        hosts = [name.strip() for name in file.hosts] or [file.host]
        file = replace(file, hosts=hosts, host=hosts[number_in(hosts, file.host) - 1])
        _check_numbered(file)
    else:
        _check_listed(file)
    _check(file)
    return file


def _with_checked_nodes(values: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the values with `nodes` validated, and with tables [nodes.ID] renamed to [node.ID].

    Both mean the same, but TOML does not allow the former beside a value of `nodes`.
    """
    match values.get("nodes"):
        case None:
            return values
        case dict():
            if "node" in values:
                raise LocalClusterError("there are tables [nodes.ID] and [node.ID]; name all of them [node.ID]")
            return {"node" if name == "nodes" else name: value for name, value in values.items()}
        case str(text) if text.strip().lower() == AUTO:
            return {**values, "nodes": AUTO}
        case count if _has_type(int, count) and 1 <= count <= NODES_MAX:
            return values
        case other:
            shown = "a list" if isinstance(other, list) else repr(other)  # a list of tables can contain secrets
            raise LocalClusterError(f'nodes is {shown}; expected "{AUTO}", or a number from 1 to {NODES_MAX}')


def _has_type(hint: Any, value: Any) -> bool:
    """Return whether a TOML value matches a type hint."""
    kind = get_origin(hint) or hint
    parts = get_args(hint)
    if not isinstance(value, kind) or (kind is int and isinstance(value, bool)):
        return False
    if kind is list:
        return all(_has_type(parts[0], element) for element in value)
    return kind is not dict or parts[1] is Any or all(_has_type(parts[1], element) for element in value.values())


def _name_of(hint: Any) -> str:
    names = {str: "a text", int: "a number", bool: "true or false", list[int]: "a list of numbers", list[str]: "a list of texts"}
    return names.get(hint, "a table")


def _check_numbered(file: HostFile) -> None:
    """Check that each table [node.ID] names a node of one of the hosts. All machines share the file, so any host will do."""
    ids = {str(node_id) for number in range(1, len(file.hosts) + 1) for node_id in nodes_of_host(number)}
    if unknown := sorted(file.node.keys() - ids):
        raise LocalClusterError(f"[node.{unknown[0]}] has settings of a node that none of hosts has; host 1 has 101 to 199")


def _check_listed(file: HostFile) -> None:
    """Validate a host file that lists its `node_ids`."""
    if file.hosts:
        raise LocalClusterError("hosts needs nodes instead of node_ids; with node_ids, name the other machines in voters")
    ids = file.node_ids
    if not 1 <= len(ids) <= NODES_MAX or len(set(ids)) < len(ids) or min(ids) < 0:
        raise LocalClusterError(f"node_ids is {ids}; expected 1 to {NODES_MAX} different ids that are not negative")
    if unknown := sorted(file.node.keys() - set(map(str, ids))):
        raise LocalClusterError(f"[nodes.{unknown[0]}] has settings of a node that is not in node_ids")


def _check(file: HostFile) -> None:
    if not 0 < file.base_port < 65_536 - HTTP_PORT_OFFSET - NODES_MAX:
        raise LocalClusterError(f"base_port is {file.base_port}; the most allowed is {65_535 - HTTP_PORT_OFFSET - NODES_MAX}")
    if ":" in file.host and is_loopback(file.host.strip("[]")):
        raise LocalClusterError(f'host is {file.host!r}, but the service listens on IPv4; use "127.0.0.1" or "localhost"')
    if not is_loopback(file.host) and not file.certs_dir:
        raise LocalClusterError(f"certs_dir is not set: nodes that others reach at {file.host} need certificates")


def plan_nodes(file: HostFile, resources: Resources | None = None) -> list[HostedNode]:
    """Return the nodes to run on this machine, with their settings. Raises LocalClusterError for an invalid setting."""
    nodes = []
    resources = resources or read_resources()
    indexed_nodes = _indexed_nodes(file, resources)
    memory: dict[str, Any] = {"memory_bytes": max(MEMORY_BYTES_MIN, resources.memory_bytes // len(indexed_nodes))}
    for index, node_id in indexed_nodes:
        settings = _settings_of(file, index, node_id) | memory | file.settings | file.node.get(str(node_id), {})
        try:
            config = load_config(environment={}, overrides=settings)
        except ConfigError as error:
            raise LocalClusterError(f"node {node_id}: {error}") from error
        settings["data_dir"] = config.data_dir  # `format` gets the same directory as the node
        voter_address = config.voter_addresses.get(node_id)
        if voter_address is not None and voter_address != config.peer_address:
            raise LocalClusterError(f"voters says that node {node_id} is at {voter_address}, but it is at {config.peer_address}")
        http = config.http_listen.replace(ANYWHERE, "127.0.0.1")
        nodes.append(
            HostedNode(node_id, settings, Path(file.data_dir) / f"node-{node_id}.toml", http, not _has_data(config.data_dir))
        )
    directories = [str(node.settings["data_dir"]) for node in nodes]
    if len(set(directories)) < len(directories):
        raise LocalClusterError("two nodes have the same data_dir")
    if file.nodes and not file.voters:
        check_voters_stay(nodes[0].config_file, _voters_of_hosts(file))
    return nodes


def wanted_count(file: HostFile, resources: Resources) -> int:
    """Return the number of nodes that the file asks for on this machine, regardless of nodes that already exist."""
    return resources.node_count if file.nodes == AUTO else int(file.nodes) or len(file.node_ids)


def _indexed_nodes(file: HostFile, resources: Resources) -> list[tuple[int, int]]:
    """Return (port index, node id) for each node of this machine."""
    if (number := file.number) is None:
        return list(enumerate(file.node_ids))
    custom_data_dirs = {
        int(node_id): str(overrides["data_dir"]) for node_id, overrides in file.node.items() if "data_dir" in overrides
    }
    earlier = earlier_nodes(Path(file.data_dir))
    earlier |= {node_id for node_id, path in custom_data_dirs.items() if host_number_of(node_id) == number and _has_data(path)}
    ids = chosen_nodes(number, count=wanted_count(file, resources), earlier=earlier)
    return [(nodes_of_host(number).index(node_id), node_id) for node_id in ids]


def _has_data(directory: str) -> bool:
    try:
        return bool(entries(Path(expand_path(directory))))
    except LocalClusterError:  # the node reports its broken disk, and the others run
        return True


def _settings_of(file: HostFile, index: int, node_id: int) -> dict[str, Any]:
    port = file.base_port + index
    listen = listen_address(file)
    protocol = protocol_of(file)
    certificate = str(Path(file.certs_dir) / listener_name(file))
    tls = {"tls_certificate_file": f"{certificate}.pem", "tls_key_file": f"{certificate}.key"}
    return {
        "node_id": node_id,
        "cluster_id": file.cluster_id,
        "data_dir": str(Path(file.data_dir) / f"node-{node_id}"),
        "voters": file.voters or (_voters_of_hosts(file) if file.nodes else _voters_of_node_ids(file)),
        "host": file.host,
        "rack": file.rack,
        "kafka_listen": f"{protocol}://{listen}:{port}",
        "kafka_advertised": f"{protocol}://{file.host}:{port}",
        "peer_listen": f"{listen}:{port + PEER_PORT_OFFSET}",
        "peer_advertised": f"{file.host}:{port + PEER_PORT_OFFSET}",
        "http_listen": f"{listen}:{port + HTTP_PORT_OFFSET}",
        "certs_dir": file.certs_dir,
        **({"quorum_learner": True} if file.nodes and index == 0 else {}),  # each host can get a voter later
        **(tls if file.certs_dir and protocol.endswith("SSL") else {}),
    }


def protocol_of(file: HostFile) -> str:
    """Return the security protocol of the Kafka listener, such as SASL_SSL or PLAINTEXT."""
    return file.kafka_protocol or ("SASL_SSL" if file.certs_dir else "PLAINTEXT")


def listener_name(file: HostFile) -> str:
    """Return the file name, without extension, of the certificate that this machine's nodes present to clients."""
    return _own_or_shared(file, f"listener-{file.host}")


def _own_or_shared(file: HostFile, name: str) -> str:
    """Return the certificate name `name`, or that of the numbered host's shared certificate if `name` has no file."""
    number = file.number
    return name if number is None or os.path.exists(Path(file.certs_dir, f"{name}.pem")) else host_name(number)


def certificate_names(file: HostFile, nodes: Sequence[HostedNode]) -> list[str]:
    """Return the names, without extension, of the certificate files in `certs_dir` that the nodes use."""
    if not file.certs_dir:
        return []
    listener_files = {str(node.settings.get("tls_certificate_file", "")) for node in nodes}
    default_file = str(Path(file.certs_dir) / f"{listener_name(file)}.pem")
    names = [_own_or_shared(file, certificate_name(file.certs_dir, node.node_id)) for node in nodes]
    return list(dict.fromkeys([*names, *([listener_name(file)] if default_file in listener_files else [])]))


def check_certificates(nodes: Sequence[HostedNode]) -> None:
    """Validate the existing certificates of all nodes.

    Raises LocalClusterError. At a start, each node checks its own instead, so that one fault does not stop the others.
    """
    from quorumlog.node.kafka.tls.certificates import check_existing_certificates

    for node in nodes:
        try:
            check_existing_certificates(load_config(environment={}, overrides=node.settings))
        except ConfigError as error:
            raise LocalClusterError(f"node {node.node_id}: {error}") from error


def listen_address(file: HostFile) -> str:
    """Return the IP address to listen on: 0.0.0.0, or the host's own address if that is a loopback address.

    Loopback has many addresses (127.0.0.0/8), so several hosts can be tried on one machine.
    """
    if not is_loopback(file.host):
        return ANYWHERE
    return "127.0.0.1" if file.host == "localhost" else file.host


def readiness_port(file: HostFile) -> int:
    return file.base_port + READINESS_PORT_OFFSET


def _voters_of_hosts(file: HostFile) -> str:
    """Return the default `voters` setting with `hosts`: the first node of each of the first one or three hosts."""
    voting = enumerate(file.hosts[: min(voter_count(len(file.hosts)), VOTING_HOSTS)], start=1)
    return ",".join(f"{nodes_of_host(number)[0]}@{host}:{file.base_port + PEER_PORT_OFFSET}" for number, host in voting)


def _voters_of_node_ids(file: HostFile) -> str:
    """Return the default `voters` setting with `node_ids`: the first one, three or five nodes of this machine."""
    ids = file.node_ids[: voter_count(len(file.node_ids))]
    return ",".join(f"{node_id}@{file.host}:{file.base_port + PEER_PORT_OFFSET + index}" for index, node_id in enumerate(ids))


def core_sets(available: Collection[int], node_count: int) -> Sequence[frozenset[int]]:
    """Divide the available CPU cores into equal, disjoint sets, one per node. Raises LocalClusterError if there are too few."""
    cores_per_node = len(available) // node_count
    if not cores_per_node:
        raise LocalClusterError(f"pin_cores: {node_count} nodes need as many cores, and this process may use {len(available)}")
    cores = sorted(available)
    return [frozenset(cores[index * cores_per_node : (index + 1) * cores_per_node]) for index in range(node_count)]
