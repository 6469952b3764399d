"""Translates aiokafka's settings for `Admin`, because aiokafka reports neither topic ids nor leader epochs."""

import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from aiokafka.conn import collect_hosts

from quorumlog.admin.connection import join_address
from quorumlog.admin.settings.servers import Security, Servers


@dataclass(frozen=True, slots=True)
class _WithContext(Security):
    context: ssl.SSLContext | None = None

    def tls_context(self) -> ssl.SSLContext:
        assert self.context is not None, "aiokafka refuses TLS without a context"
        return self.context


def servers_of(settings: Mapping[str, Any]) -> Servers | None:
    """Translate aiokafka's settings into addresses and credentials for `Admin`. Return None for GSSAPI and OAUTHBEARER."""
    security = _WithContext(
        protocol=settings.get("security_protocol", "PLAINTEXT"),
        mechanism=settings.get("sasl_mechanism", "PLAIN"),
        user=settings.get("sasl_plain_username") or "",
        password=settings.get("sasl_plain_password") or "",
        context=settings.get("ssl_context"),
    )
    if security.uses_sasl and security.mechanism in ("GSSAPI", "OAUTHBEARER"):
        return None
    hosts = collect_hosts(settings.get("bootstrap_servers", "localhost"))
    return Servers(",".join(join_address(host, port) for host, port, _ in hosts), security)
