"""Refuses dangerous settings, and warns of values with which a node can do only a part of its work."""

import re
from collections.abc import Iterator
from dataclasses import fields

from quorumlog.metadata.configs.setting import SHORT_MAX
from quorumlog.metadata.draft import ControllerConfig

from .address import ConfigError
from .listeners import open_access_problem, wildcard_address_problem
from .node_config import NodeConfig

COLLECTION = re.compile(r"\['.*'\]|\[\d+(, \d+)*\]|\[\]|\{'.*\}")  # a list or a table of TOML, as text


def refuse_risks(config: NodeConfig) -> None:
    """Raise ConfigError if a setting would expose the node by accident, or cannot mean what was written."""
    for spec in fields(config):
        if spec.type is str and COLLECTION.fullmatch(getattr(config, spec.name)):
            raise ConfigError(f"{spec.name} is a list or a table; write one value")
    for listener in config.listeners:
        if message := wildcard_address_problem(listener):
            raise ConfigError(message)
        message = open_access_problem(listener, config.tls_client_auth == "required")
        if message and not config.allow_anonymous_network_access:
            raise ConfigError(message)
    has_consent = config.allow_anonymous_network_access or config.allow_anonymous_registry_access
    exposed = config.http_network_setting
    if exposed and not (config.authenticates_clients or has_consent):
        raise ConfigError(
            f"the schema registry at {exposed} {getattr(config, exposed)} does not authenticate its clients, and is open to the "
            f"network: give the node a Kafka listener that authenticates, listen on 127.0.0.1, "
            f"or set allow_anonymous_registry_access=true"
        )


def unusable_values(config: NodeConfig) -> Iterator[str]:
    """Yield warnings about values that prevent the creation of some topics, or the use of groups or transactions.

    They are never refused, because the node's users may need none of these.
    """
    partitions_max = ControllerConfig().partitions_per_request_max
    for name in ("num_partitions", "offsets_topic_num_partitions", "transaction_state_log_num_partitions"):
        if getattr(config, name) > partitions_max:
            yield f"{name} is {getattr(config, name)}; a new topic can have at most {partitions_max} partitions"
    for name in ("default_replication_factor", "offsets_topic_replication_factor", "transaction_state_log_replication_factor"):
        if getattr(config, name) > SHORT_MAX:
            yield f"{name} is {getattr(config, name)}; it must not be more than the number of nodes"
    if config.group_min_session_timeout_ms > config.group_max_session_timeout_ms:
        yield (
            f"group_min_session_timeout_ms is {config.group_min_session_timeout_ms}, so no member can join a classic group; "
            f"it must not be more than group_max_session_timeout_ms, which is {config.group_max_session_timeout_ms}"
        )
