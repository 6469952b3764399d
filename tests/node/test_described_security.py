"""Tests that DescribeConfigs shows the security settings under Kafka's names, and reveals no secret."""

from quorumlog.metadata.configs.broker import describe_broker_config
from quorumlog.metadata.image import Image
from quorumlog.node.config import load_config


def test_security_settings_are_described_without_secrets():
    settings = {
        "node_id": "1", "cluster_id": "c", "data_dir": "d", "voters": "1@h:1", "kafka_listen": "SASL_PLAINTEXT://127.0.0.1:1",
        "connections_max_reauth_ms": "10000", "sasl_mechanisms": "OAUTHBEARER", "oauth_issuer": "i", "oauth_audience": "a",
        "oauth_keys": "https://me:hunter2@id.example/keys?key=hunter2", "delegation_token_secret": "hunter2" * 5,
    }  # fmt: skip
    entries = describe_broker_config(Image("c"), 1, load_config(environment={}, overrides=settings).broker_defaults)
    shown = {entry.name: entry.value for entry in entries if entry.read_only}
    assert shown["connections.max.reauth.ms"] == "10000"
    assert shown["listener.security.protocol.map"] == "SASL_PLAINTEXT:SASL_PLAINTEXT"
    assert shown["sasl.oauthbearer.jwks.endpoint.url"] == "https://id.example/keys"
    assert (shown["sasl.enabled.mechanisms"], shown["ssl.client.auth"]) == ("OAUTHBEARER", "none")
    assert "hunter2" not in repr(entries)
