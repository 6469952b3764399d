"""The topics that a container creates at its start: those of the manifest QUORUMLOG_APPLY, and of KAFKA_CREATE_TOPICS.

The admin client is imported only if there are any, because the node's start would wait for it.
"""

import re
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import click

from quorumlog.cli.output import printable
from quorumlog.node.config import Address, ListenerConfig, LoadedConfig, SecurityProtocol
from quorumlog.node.config.kafka.given import Given

MANIFEST_VARIABLE = "QUORUMLOG_APPLY"
TOPIC = re.compile(r"([\w.-]+):([1-9][0-9]{0,8}):([1-9][0-9]{0,3})(?::(\w+))?", re.ASCII)
RETRY_S = 5.0


@dataclass(frozen=True, slots=True)
class NewTopic:
    name: str
    partitions: int
    replication_factor: int
    configs: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class FirstTopics:
    manifest: str  # a path, or empty
    topics: Sequence[NewTopic]
    node_id: int
    address: str  # at which this container reaches its node
    properties_file: str  # with the login, or empty

    @classmethod
    def of(cls, loaded: LoadedConfig, variables: Mapping[str, str]) -> FirstTopics | None:
        """Return what the variables ask for, or None. Raises ConfigError or ClickException if it is not valid."""
        manifest = variables.get(MANIFEST_VARIABLE, "")
        listed = variables.get("KAFKA_CREATE_TOPICS", "")
        if not manifest and not listed.strip():
            return None
        if manifest:
            _validate(manifest)
        topics = parse_topics(Given(listed, "KAFKA_CREATE_TOPICS"))
        return cls(
            manifest,
            topics,
            loaded.config.node_id,
            _own_address(loaded, variables),
            variables.get("QUORUMLOG_COMMAND_CONFIG", ""),
        )

    def create_until_done(self) -> None:
        """Create the topics, and repeat that after each failure. A running node is not stopped for it."""
        from quorumlog.admin import AdminError

        last_error = ""
        while True:
            try:
                self._create()
            except AdminError as error:
                text = "\n".join(map(printable, [str(error), *error.details]))
                if text != last_error:
                    click.echo(f"Error: the container is not healthy until its first topics exist: {text}", err=True)
                last_error = text
                time.sleep(RETRY_S)
            else:
                return

    def _create(self) -> None:
        from quorumlog.admin import Admin
        from quorumlog.admin.manifest import apply_at_start
        from quorumlog.admin.settings.choice import PropertySource, choose

        source = PropertySource(self.properties_file, is_option=False) if self.properties_file else None
        with Admin(choose(self.address, are_given=True, source=source)) as admin:
            admin.transport.pin_addresses({self.node_id: self.address})  # the advertised one may be a port of the host
            for topic in self.topics:
                admin.topics.create(
                    topic.name,
                    partitions=topic.partitions,
                    replication_factor=topic.replication_factor,
                    configs=topic.configs,
                    exist_ok=True,
                )
            for line in apply_at_start(admin, self.manifest) if self.manifest else ():
                click.echo(printable(line))


def parse_topics(setting: Given) -> list[NewTopic]:
    """Parse `NAME:PARTITIONS:REPLICAS[:POLICY]`, separated by commas, semicolons or blanks. Raises ConfigError."""
    topics = []
    for entry in re.findall(r"""[^,;\s"']+""", setting.value):
        match = TOPIC.fullmatch(entry)
        if match is None:
            raise setting.refused(f"{entry[:100]!r} is not NAME:PARTITIONS:REPLICAS, or that with :compact or :delete")
        topics.append(NewTopic(match[1], int(match[2]), int(match[3]), {"cleanup.policy": match[4]} if match[4] else {}))
    return topics


def _validate(manifest: str) -> None:
    from quorumlog.admin import AdminError
    from quorumlog.admin.manifest import read_manifest

    try:
        read_manifest(manifest)
    except AdminError as error:
        raise click.ClickException("\n".join(map(printable, [f"{MANIFEST_VARIABLE}: {error}", *error.details]))) from error


def _own_address(loaded: LoadedConfig, variables: Mapping[str, str]) -> str:
    """Return an address of this node: of the listener that the commands or the brokers use, or one that needs no login."""
    default_servers = variables.get("QUORUMLOG_DEFAULT_SERVERS", "").split(",")
    between_brokers = loaded.from_kafka.own_listener if loaded.from_kafka else ""
    has_login = bool(variables.get("QUORUMLOG_USER") or variables.get("QUORUMLOG_COMMAND_CONFIG"))

    def preference(listener: ListenerConfig) -> tuple[bool, ...]:
        fits_login = (listener.protocol is not SecurityProtocol.PLAINTEXT) == has_login
        return str(listener.advertised) in default_servers, fits_login, listener.name == between_brokers

    listener = max(loaded.config.listeners, key=preference)
    if listener.protocol.uses_tls:  # the certificate has the advertised name
        return str(Address(listener.advertised.host, listener.listen.port))
    return str(from_this_machine(listener.listen))


def from_this_machine(address: Address) -> Address:
    """Return where to connect to a port that listens at `address`."""
    return Address("127.0.0.1", address.port) if address.host in ("0.0.0.0", "::") else address
