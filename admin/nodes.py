"""The nodes of a cluster, and whether they are in service: `Admin.nodes`.

Two lists in the settings of all brokers take nodes out of service. The controller obeys them.
"""

import shlex
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from quorumlog.wire import reports
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.log_levels import DURATION, ROOT, level_name
from quorumlog.wire.reports import BrokenLinkReport

from .configs import ALL_BROKERS, Change, Configs, Kind, Operation, Resource, state_in, values_of
from .connection import join_address
from .errors import AdminError, NotFound, Refused, Unsupported, checked, if_permitted
from .json_values import typed
from .metadata import Broker
from .moves import final_replicas, read_moves
from .topics import Topics
from .transport import Node, Transport, in_parallel
from .wording import counted, join_limited

__all__ = ["BrokenLinkReport", "Facts", "Host", "LogLevel", "Nodes", "Service"]

DRAINED, DECOMMISSIONED = "quorumlog.drained.nodes", "quorumlog.decommissioned.nodes"
PLACES, FACTS, PROBATIONS = reports.PLACES.name, reports.FACTS.name, reports.PROBATIONS.name
FACTS_TIMEOUT_S = 3.0
DAY_S = 86_400
WARNING_DAYS = 14
HOSTS_NAMED_MAX = 100


@dataclass(frozen=True, slots=True)
class Service:
    """The service state of a node, with its host and rack.

    `word` is "in service", "drained" or "decommissioned". Brokers of Apache Kafka have no host.
    """

    word: str = "in service"
    host: str | None = None
    rack: str | None = None


@dataclass(frozen=True, slots=True)
class Host:
    """A machine, with the registered nodes that name it in their setting `host`, whether they run or not."""

    name: str
    nodes: tuple[int, ...]

    def __str__(self) -> str:
        return f"host {self.name}"


@dataclass(frozen=True, slots=True)
class NodeGroup:
    """Several nodes, of any hosts, that are watched together."""

    nodes: tuple[int, ...]

    def __str__(self) -> str:
        return f"the group of nodes {', '.join(map(str, self.nodes))}"


def ids_of(subject: int | Host | NodeGroup) -> tuple[int, ...]:
    """Return the id of a node, or the ids of all nodes of a host or a group."""
    return subject.nodes if isinstance(subject, Host | NodeGroup) else (subject,)


def name_of(subject: int | Host | NodeGroup) -> str:
    """Name a node or a host in a message: "node 2", or "host a"."""
    return str(subject) if isinstance(subject, Host | NodeGroup) else f"node {subject}"


def argument_of(subject: int | Host) -> str:
    """Name a node or a host in a command: "2", or "--host a"."""
    return f"--host {shlex.quote(subject.name)}" if isinstance(subject, Host) else str(subject)


def hosts_in(services: Mapping[int, Service]) -> dict[str, Host]:
    """Return the hosts of these nodes by name, in the order of their first nodes."""
    nodes: dict[str, list[int]] = {}
    for node, service in sorted(services.items()):
        if service.host:
            nodes.setdefault(service.host, []).append(node)
    return {name: Host(name, tuple(ids)) for name, ids in nodes.items()}


@dataclass(frozen=True, slots=True)
class Facts:
    """The version, certificates and HTTP port that a node reports about itself.

    Empty if it does not respond, or does not know the request.
    """

    version: str | None = None
    certificates: Mapping[str, int] = field(default_factory=dict)  # by use: the Unix time at which it expires
    http_port: int | None = None
    http_tls: bool = False

    def days_left(self, now: float) -> dict[str, int]:
        """Return the days until each certificate expires, by its use. Negative for a certificate that has expired."""
        return {use: int((expires_at - now) // DAY_S) for use, expires_at in self.certificates.items()}

    def warnings(self, node: int, now: float) -> list[str]:
        """Return a sentence for each certificate that has expired or expires soon."""
        return [
            f"the certificate of node {node} for {use} {'expires' if days >= 0 else 'expired'} on "
            + time.strftime("%Y-%m-%d", time.gmtime(self.certificates[use]))
            for use, days in self.days_left(now).items()
            if days < WARNING_DAYS
        ]


@dataclass(frozen=True, slots=True)
class LogLevel:
    """The level of one of a node's loggers. `resets_in_s` is None unless this logger itself was changed."""

    logger: str
    level: str
    resets_in_s: int | None = None


class Nodes:
    """Lists nodes, changes their log levels, and drains, decommissions or unregisters them. Each method raises AdminError."""

    def __init__(self, transport: Transport, topics: Topics, configs: Configs) -> None:
        self._transport = transport
        self._topics = topics
        self._configs = configs

    def all(self) -> dict[int, Broker]:
        """Return the registered brokers by id. Fenced ones are missing before Kafka 4.0, and if the user may not see them."""
        try:
            body = {"endpoint_type": 1, "include_fenced_brokers": True}
            entries = self._transport.request(ApiKey.DESCRIBE_CLUSTER, body, versions=range(2, 100)).brokers
        except AdminError as error:
            if not (error.is_not_permitted or isinstance(error, Unsupported)):
                raise
            return dict(self._topics.metadata(()).brokers)
        brokers = {
            entry.broker_id: Broker(entry.broker_id, join_address(entry.host, entry.port), entry.rack, entry.is_fenced)
            for entry in entries
        }
        self._transport.learn_addresses({node: broker.address for node, broker in brokers.items()})
        return dict(sorted(brokers.items()))

    def facts(self, node: Node = None) -> Facts:
        """Return the facts of a node, or of the first one that responds at the client's addresses.

        It waits only briefly, and returns empty facts instead of raising an error.
        """
        try:
            report = self._configs.state(ALL_BROKERS, FACTS, node=node, timeout_s=FACTS_TIMEOUT_S) or {}
        except AdminError:
            return Facts()
        http = report.get("http", {})
        return Facts(report.get("version"), report.get("certificates", {}), http.get("port"), http.get("tls", False))

    def facts_of_each(self, nodes: Iterable[int]) -> dict[int, Facts]:
        """Return the facts of several nodes, requested in parallel."""
        ids = list(nodes)
        return dict(zip(ids, in_parallel(self.facts, ids), strict=True))

    def services(self) -> dict[int, Service]:
        """Return the service state, host and rack of each node. A node that is missing has the defaults of `Service`."""
        values = values_of(self._configs.describe(ALL_BROKERS, [DRAINED, DECOMMISSIONED, PLACES]))
        locations = {int(node): location for node, location in (state_in(values, PLACES) or {}).items()}
        lists = ((DRAINED, "drained"), (DECOMMISSIONED, "decommissioned"))
        states = {int(node): state for key, state in lists for node in values.get(key, "").split(",") if node.strip().isdecimal()}
        return {
            node: Service(
                states.get(node, Service().word), locations.get(node, {}).get("host"), locations.get(node, {}).get("rack")
            )
            for node in sorted({*locations, *states})
        }

    def hosts(self) -> dict[str, Host]:
        """Return the hosts by name. A node without the setting `host` belongs to none."""
        return hosts_in(self.services())

    def host(self, name: str) -> Host:
        """Return one host, which `drain`, `decommission` and `undrain` take in place of a node. Raises NotFound."""
        hosts = self.hosts()
        if name not in hosts:
            known = f"the hosts are {join_limited(list(hosts), HOSTS_NAMED_MAX)}" if hosts else "no node has the setting `host`"
            raise NotFound(f"there is no host {name!r}; {known}")
        return hosts[name]

    def on_probation(self) -> dict[int, str]:
        """Return the nodes that count as slow, each with the evidence as a sentence. Empty if the user may not see them."""
        settings = if_permitted(lambda: self._configs.describe(ALL_BROKERS, [PROBATIONS])) or {}
        slow = state_in(values_of(settings), PROBATIONS) or {}
        return {int(node): evidence for node, evidence in slow.items()}

    def broken_links(self) -> list[BrokenLinkReport]:
        """Return the broken links between running nodes. Empty if the user may not see them."""
        entries = if_permitted(lambda: self._configs.state(ALL_BROKERS, reports.BROKEN_LINKS.name)) or ()
        return [typed(BrokenLinkReport, entry) for entry in entries]

    def log_levels(self, node: int) -> list[LogLevel]:
        """Return the level of each logger of a node, beginning with `root`."""
        levels = self._levels(node)
        changed = self._log_report(node).get("changed", {})
        return [
            LogLevel(name, levels[name], changed.get(name, {}).get("resets_in_s"))
            for name in sorted(levels, key=lambda name: name != ROOT)
        ]

    def set_log_level(self, node: int, level: str, *, logger: str = ROOT, duration_s: float | None = None) -> None:
        """Change the level of a node's logger and of those below it, by default for 15 minutes, and at most for a day.

        The levels are TRACE, DEBUG, INFO, WARN, ERROR and FATAL. With `Admin(needs_quorum=False)`, no controller is needed.
        """
        self._levels(node)
        duration = {} if duration_s is None else {DURATION: str(round(duration_s * 1000))}
        self._configs.alter_all({_loggers_of(node): {logger: level_name(level)} | duration})

    def reset_log_levels(self, node: int, *, logger: str | None = None) -> None:
        """End the changes of a node's log levels now: that of one logger, or all."""
        self._levels(node)
        report = self._log_report(node)
        if not report and logger in (None, ROOT):
            raise Unsupported(f"node {node} does not report its configured log level: set the level that you want")
        names = report["changed"] if logger is None else [logger]
        self._configs.alter_all({_loggers_of(node): {name: report["configured"] if name == ROOT else None for name in names}})

    def _levels(self, node: int) -> dict[str, str]:
        """Return the levels of a node by logger. Raises AdminError if it is unknown, or too old to change them."""
        registered = self.all()  # also learns the addresses of fenced nodes, which the metadata leave out
        if node not in registered:
            raise NotFound(f"there is no node {node}; the nodes are {', '.join(map(str, registered))}")
        try:
            return values_of(self._configs.describe(_loggers_of(node)))
        except AdminError as error:
            if error.code is ErrorCode.invalid_request and "resource type" in str(error):
                raise Unsupported(f"node {node} is not quorumlog: change the log level in its own settings") from None
            raise

    def _log_report(self, node: int) -> dict[str, Any]:
        return self._configs.state(ALL_BROKERS, reports.LOG_LEVELS.name, node=node) or {}

    def drain(self, node: int | Host, *, validate_only: bool = False) -> None:
        """Let the controller move the leaderships of a node, or of all nodes of a host in one step, to others."""
        self._configs.alter(ALL_BROKERS, [Change(DRAINED, Operation.APPEND, _listed(node))], validate_only=validate_only)

    def decommission(self, node: int | Host, *, validate_only: bool = False, allow_shared_hosts: bool = False) -> None:
        """Let the controller move the replicas of a node, or of all nodes of a host, to others.

        A host is refused if the remaining hosts are too few to keep its partitions' replicas apart, unless `allow_shared_hosts`.
        `evacuation.wait_until_empty` waits for the moves.
        """
        change = Change(DECOMMISSIONED, Operation.APPEND, _listed(node))
        if isinstance(node, Host) and not allow_shared_hosts:
            self._configs.alter(ALL_BROKERS, [change], validate_only=True)  # too few nodes is the more important refusal
            self._require_other_hosts(node)
        self._configs.alter(ALL_BROKERS, [change], validate_only=validate_only)

    def _require_other_hosts(self, host: Host) -> None:
        """Raise Refused if a partition on this host has more replicas than there would be hosts without it."""
        services = self.services()
        leaving = {node for node, service in services.items() if service.word == "decommissioned"}
        if leaving.issuperset(host.nodes):  # it was accepted before
            return
        leaving.update(host.nodes)
        left = len({service.host or node for node, service in services.items() if node not in leaving})
        placement = final_replicas(self._topics.all().values(), read_moves(self._transport))
        crowded = sorted(
            {place.topic for place, nodes in placement.items() if len(nodes) > left and not set(nodes).isdisjoint(host.nodes)}
        )
        if crowded:
            raise Refused(
                ErrorCode.policy_violation,
                f"without {host}, {counted(left, 'host')} would be left, so replicas of a partition would share a host "
                f"in {join_limited(crowded)}; add a host first, or accept that with --allow-shared-hosts",
            )

    def undrain(self, node: int | Host) -> None:
        """Return a drained or decommissioned node, or all nodes of a host, to service."""
        self._configs.alter(ALL_BROKERS, [Change(key, Operation.SUBTRACT, _listed(node)) for key in (DRAINED, DECOMMISSIONED)])

    def unregister(self, node: int) -> None:
        """Remove the registration of a broker. `evacuation.remove` first checks that it has stopped and has no replicas."""
        self._transport.change(
            lambda: checked(self._transport.send(ApiKey.UNREGISTER_BROKER, {"broker_id": node}), f"node {node}"),
            ErrorCode.broker_id_not_registered,
        )


def _listed(subject: int | Host) -> str:
    return ",".join(map(str, ids_of(subject)))


def _loggers_of(node: int) -> Resource:
    return Resource(Kind.BROKER_LOGGER, str(node))
