"""The security settings of a node under Kafka's names, as DescribeConfigs shows them. No secret may be among them."""

from urllib.parse import urlsplit

from .access import AccessSettings


def security_values(config: AccessSettings) -> dict[str, str]:
    return {
        "connection.failed.authentication.delay.ms": str(config.connection_failed_authentication_delay_ms),
        "connections.max.reauth.ms": str(config.connections_max_reauth_ms),
        "delegation.token.expiry.time.ms": str(config.delegation_token_expiry_time_ms),
        "delegation.token.max.lifetime.ms": str(config.delegation_token_max_lifetime_ms),
        "listener.security.protocol.map": ",".join(f"{listener.name}:{listener.protocol}" for listener in config.listeners),
        "quorumlog.audit.topic": config.audit_topic,
        "sasl.enabled.mechanisms": ",".join(config.sasl_mechanism_names),
        "sasl.oauthbearer.clock.skew.seconds": str(config.oauth_clock_skew_s),
        "sasl.oauthbearer.expected.audience": config.oauth_audience,
        "sasl.oauthbearer.expected.issuer": config.oauth_issuer,
        "sasl.oauthbearer.jwks.endpoint.url": without_secrets(config.oauth_keys),
        "sasl.oauthbearer.scope.claim.name": config.oauth_scope_claim,
        "sasl.oauthbearer.sub.claim.name": config.oauth_principal_claim,
        "ssl.client.auth": config.tls_client_auth,
        "ssl.principal.mapping.rules": config.tls_principal_mapping_rules,
    }


def without_secrets(source: str) -> str:
    """Return a URL without its user, password, query and fragment. A file path is returned unchanged."""
    if "://" not in source:
        return source
    url = urlsplit(source)
    return f"{url.scheme}://{url.netloc.rpartition('@')[2]}{url.path}"
