"""Translates a broker's identity and its quorum: the ids, the voters, and how the nodes reach each other."""

import re
from collections.abc import Mapping

from quorumlog.host.network.listen import ANY_IPV4
from quorumlog.host.peer_identity import is_loopback

from ..address import Address, ConfigError, parse_address, parse_voters
from ..listeners import SecurityProtocol
from .given import Given, GivenSettings
from .images import Machine
from .listeners import Listeners
from .result import Translation
from .table import ZOOKEEPER

DEFAULT_CLUSTER_ID = "quorumlog"
PEER_PORT = 19192  # of a node that has no controller's listener
LOOPBACK = "127.0.0.1"
FIRST_IDS = (0, 1, 1001)  # ZooKeeper's brokers are numbered from 1001 if they have no id
VOTERS_REMEDY = (
    "give each broker its own id, and all of them controller.quorum.voters (KAFKA_CONTROLLER_QUORUM_VOTERS) with those ids: "
    f"1@HOST1:{PEER_PORT},2@HOST2:{PEER_PORT},3@HOST3:{PEER_PORT}. The port is the controller's, or one that no listener has"
)
# A single broker cannot work with more than 1. That of transactions is left out, because many brokers never use them.
REPLICATION_FACTORS = ("default.replication.factor", "offsets.topic.replication.factor")


class VotersUnknown(ConfigError):
    """The error for one of several brokers at a ZooKeeper, which knows how many they are at least. The image finds the others."""

    def __init__(self, message: str, *, zookeeper: Given, node_id: int, address: Address, count_min: int, data_dir: str) -> None:
        super().__init__(message)
        self.zookeeper = zookeeper
        self.node_id = node_id
        self.address = address  # at which the others would reach this node
        self.count_min = count_min
        self.data_dir = data_dir


def translate_quorum(
    given: GivenSettings, listeners: Listeners, machine: Machine, own: Mapping[str, object], result: Translation
) -> None:
    """Set the ids, the voters and the addresses for other nodes. `own` has the node's own settings. Raises ConfigError."""
    cluster_id = given.take("cluster.id", "kraft.cluster.id")
    result.set("cluster_id", cluster_id.value if cluster_id else DEFAULT_CLUSTER_ID, cluster_id)
    roles = given.take("process.roles")
    if roles is not None and "broker" not in roles.as_list():
        raise roles.refused(
            "each node is also a broker. Remove the containers of the controllers, and give three brokers "
            "process.roles=broker,controller"
        )
    named_voters = given.take("controller.quorum.voters", "initial.controllers")
    if "voters" in own:
        value = own["voters"]
        named_voters = Given(",".join(map(str, value)) if isinstance(value, list) else str(value), "voters")
    voters = _parse_voters(named_voters) if named_voters else {}
    node_id = _node_id(given, voters, own, result)

    if named_voters is None and roles is not None and "controller" not in roles.as_list():
        raise roles.refused(f"this broker has no controller: {VOTERS_REMEDY}")
    if named_voters is None:
        _check_is_alone(given, listeners, machine, node_id, result)
        port = listeners.controller.listen.port if listeners.controller else _free_peer_port(listeners)
        voters = {node_id: Address(LOOPBACK, port)}
    elif roles is not None and ("controller" in roles.as_list()) != (node_id in voters):
        raise roles.refused(f"the role controller is for the voters, which are {sorted(voters)}; this node has the id {node_id}")
    result.skip(given.take("zookeeper.connect"), ZOOKEEPER)
    result.skip(given.take("controller.quorum.bootstrap.servers"), "the voters are named")

    is_open = listeners.controller_protocol is listeners.inter_broker.protocol is SecurityProtocol.PLAINTEXT
    has_certificates = bool(own.get("certs_dir"))
    if list(voters) == [node_id] and not is_open and not has_certificates:  # no other node could prove who it is
        voters = {node_id: Address(LOOPBACK, voters[node_id].port)}
    result.set("voters", ",".join(f"{voter}@{address}" for voter, address in voters.items()), named_voters)
    if list(voters) == [node_id] and "voters" not in own:
        result.set("quorum_stays_alone", "true")  # as Kafka's static quorum does
    _set_peer_addresses(voters.get(node_id), voters, listeners, result)

    if all(is_loopback(address.host) for address in voters.values()) or has_certificates or "allow_anonymous_peers" in own:
        return
    if not is_open:
        raise ConfigError(
            f"the brokers would use {listeners.inter_broker.protocol} with each other and {listeners.controller_protocol} with "
            "the controller, but nodes authenticate each other only by certificates. Create them with `quorumlog certs --dir DIR "
            f"--cluster-id {own.get('cluster_id', result.settings['cluster_id'])} --nodes IDS`, and set certs_dir "
            "(QUORUMLOG_CERTS_DIR)"
        )
    result.set("allow_anonymous_peers", "true")
    if len(voters) > 1:
        result.notes.append("the nodes connect to each other without TLS and authentication, as the PLAINTEXT listeners say")


def _parse_voters(setting: Given) -> dict[int, Address]:
    """Parse `ID@HOST:PORT`, which may have a directory id at its end, or a host that stands for this machine."""
    entries = [re.sub(r"(:\d+):[\w-]{22}$", r"\1", entry) for entry in setting.as_list()]
    if len(entries) == 1:
        entries = [re.sub(rf"@({re.escape(ANY_IPV4)})?:", f"@{LOOPBACK}:", entries[0])]
    try:
        return parse_voters(",".join(entries))
    except ConfigError as error:
        raise setting.refused(str(error)) from error


def _node_id(given: GivenSettings, voters: Mapping[int, Address], own: Mapping[str, object], result: Translation) -> int:
    node, broker = given.take("node.id"), given.take("broker.id")
    ids = {setting.as_number(): setting for setting in (broker, node) if setting is not None and setting.as_number() >= 0}
    if "node_id" in own:
        return Given(str(own["node_id"]).strip(), "node_id").as_number()
    if node is not None and broker is not None and len(ids) > 1:
        raise node.refused(f"it differs from {broker.source}; remove one of them")
    if not ids and len(voters) > 1:
        raise ConfigError(
            f"node.id is not set; it must be one of {sorted(voters)}, or another id for a broker that does not vote"
        )
    node_id = next(iter(ids or voters), 1)
    result.set("node_id", node_id, ids.get(node_id))
    return node_id


def _check_is_alone(given: GivenSettings, listeners: Listeners, machine: Machine, node_id: int, result: Translation) -> None:
    """Raise ConfigError if a broker without voters shows a sign of belonging to a larger cluster."""
    if servers := given.take("controller.quorum.bootstrap.servers"):
        own_hosts = {machine.hostname, *(listener.advertised.host for listener in listeners.of_clients)}
        own_hosts |= {listeners.controller.advertised.host} if listeners.controller else set()
        addresses = [parse_address(servers.source, entry) for entry in servers.as_list()]
        ports = {listeners.controller.listen.port} if listeners.controller else set()
        is_own = [address.port in ports and (address.host in own_hosts or is_loopback(address.host)) for address in addresses]
        if is_own != [True]:
            raise servers.refused(f"a new quorum needs the ids of its voters: {VOTERS_REMEDY}")
        given.set("controller.quorum.bootstrap.servers", Given("", servers.source))
    result.zookeeper = given.peek("zookeeper.connect")
    factors = [factor.as_number() for factor in map(given.peek, REPLICATION_FACTORS) if factor]
    count_min = max(factors, default=1)
    if listeners.controller is None and (node_id not in FIRST_IDS or count_min > 1):
        cause = f"{result.zookeeper.source}: {ZOOKEEPER}" if result.zookeeper else "no voters are named"
        message = (
            f"{cause}, and the id or a replication factor shows that there are several brokers. They would not find each "
            f"other: {VOTERS_REMEDY}. For a single broker, set it to {node_id}@localhost:{PEER_PORT}"
        )
        address = Address(listeners.inter_broker.advertised.host, _free_peer_port(listeners))
        if result.zookeeper and count_min > 1 and "node_id" in result.sources and not is_loopback(address.host):
            raise VotersUnknown(
                message,
                zookeeper=result.zookeeper,
                node_id=node_id,
                address=address,
                count_min=count_min,
                data_dir=result.data_dir,
            )
        raise ConfigError(message)
    result.notes.append("no voters are named, so this node is a cluster of one")


def _free_peer_port(listeners: Listeners) -> int:
    used = {listener.listen.port for listener in listeners.of_clients}
    return next(port for port in range(PEER_PORT, PEER_PORT + len(used) + 1) if port not in used)


def _set_peer_addresses(
    as_voter: Address | None, voters: Mapping[int, Address], listeners: Listeners, result: Translation
) -> None:
    is_local = all(is_loopback(address.host) for address in voters.values())
    advertised = as_voter or Address(LOOPBACK if is_local else listeners.inter_broker.advertised.host, _free_peer_port(listeners))
    listen = Address(listeners.inter_broker.listen.host, advertised.port)
    if listeners.controller and as_voter:
        listen = listeners.controller.listen
    result.set("peer_listen", Address(advertised.host, listen.port) if is_local else listen)
    result.set("peer_advertised", advertised)
