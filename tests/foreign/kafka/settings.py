"""Translates the properties that a test gives to a Kafka server into the configuration of a node."""

import dataclasses
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from quorumlog.node.config import NodeConfig, load_config

HOST = "127.0.0.1"
FIELDS = {field.metadata.get("kafka") or field.name.replace("_", "."): field for field in dataclasses.fields(NodeConfig)}
FIELDS |= {
    "broker.rack": FIELDS["rack"],
    "sasl.enabled.mechanisms": FIELDS["sasl.mechanisms"],
    "ssl.client.auth": FIELDS["tls.client.auth"],
}
# What the tests' plug-ins make of the subject of a certificate.
MAPPING_RULES = {"kafka.api.SslEndToEndAuthorizationTest$TestPrincipalBuilder": "RULE:^.*,CN=super-user$/server/,DEFAULT"}
KAFKA_DEFAULTS = {
    "broker_settings": "log.retention.ms=604800000",
    "default_replication_factor": "1",
    "min_insync_replicas": "1",
    "offsets_topic_replication_factor": "3",
    "replica_delay_max_ms": "0",
    "scrub_interval_s": "0",
}
FIXED = {
    "data_dir": "memory",
    "http_listen": f"{HOST}:1",  # never opened
    "journal_bytes": "262144",  # each test fills a new one for each node
    "session_timeout_ms": "9000",
    "heartbeat_interval_ms": "300",
    "allow_anonymous_network_access": "true",
}


class Listener(NamedTuple):
    name: str
    protocol: str
    port: int


def node_config(
    properties: Mapping[str, str],
    security: Mapping[str, str],
    listeners: Sequence[Listener],
    *,
    cluster_id: str,
    node_id: int,
    voter: int,
) -> NodeConfig:
    """Return the configuration of a node. `security` has settings of quorumlog.

    Properties for which quorumlog has no setting are ignored.
    """
    settings = {**KAFKA_DEFAULTS, **security}
    for key in properties.keys() & FIELDS.keys():
        settings[FIELDS[key].name] = properties[key]
    if properties.get("auto.leader.rebalance.enable") == "false":
        settings["leader_rebalance_interval_s"] = "0"
    if properties.get("authorizer.class.name"):
        settings["authorization"] = "acl"
    if secret := properties.get("delegation.token.secret.key"):
        settings["delegation_token_secret"] = secret.ljust(32, "-")  # a node refuses a shorter one
    if rules := MAPPING_RULES.get(properties.get("principal.builder.class")):
        settings["tls_principal_mapping_rules"] = rules
    settings |= {
        "cluster_id": cluster_id,
        "node_id": str(node_id),
        "voters": f"{voter}@{HOST}:{voter + 2}",
        "peer_listen": f"{HOST}:{node_id + 2}",  # never opened
        "kafka_listen": ",".join(f"{listener.name}://{HOST}:{listener.port}" for listener in listeners),
        "kafka_advertised": ",".join(f"{listener.name}://localhost:{listener.port}" for listener in listeners),
        "kafka_protocols": ",".join(f"{listener.name}:{listener.protocol}" for listener in listeners),
    }
    return load_config(environment={}, overrides=settings | FIXED)
