"""Asks a node's HTTP port whether the node is ready, and if not, why."""

import json
import socket
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from http.client import HTTPConnection

PROBE_TIMEOUT_S = 1.0
BODY_BYTES_MAX = 4096


@dataclass(frozen=True, slots=True)
class Readiness:
    """A response to /readyz. `reason` is empty for a ready node. `is_from_node` is false if another server has responded."""

    reason: str
    warning: str = ""
    is_from_node: bool = False


def unready_reason(address: str, on_warning: Callable[[str], None] = lambda _: None) -> str:
    """Return why the node at an HTTP address (host:port) is not ready, or "" if it is ready.

    If the response has a warning, it is passed to `on_warning`, even for a ready node.
    """
    readiness = request_readiness(address)
    if readiness.warning:
        on_warning(readiness.warning)
    return readiness.reason


def request_readiness(address: str) -> Readiness:
    """Request /readyz at an HTTP address (host:port), with TLS if the port needs it. A failure becomes the reason."""
    import http.client
    import ssl

    try:
        return _request(http.client.HTTPConnection(*_split(address), timeout=PROBE_TIMEOUT_S))
    except (ConnectionRefusedError, TimeoutError, socket.gaierror, UnicodeError) as error:
        return Readiness(f"{address} does not answer: {error}")
    except OSError, http.client.HTTPException:
        # Perhaps http_tls is set. The certificate is not verified, because the request has no secret.
        no_trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        no_trust.check_hostname = False
        no_trust.verify_mode = ssl.CERT_NONE
    try:
        return _request(http.client.HTTPSConnection(*_split(address), timeout=PROBE_TIMEOUT_S, context=no_trust))
    except (OSError, http.client.HTTPException) as error:
        return Readiness(f"{address} does not answer: {error}")


def _split(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host.strip("[]"), int(port)


def _request(connection: "HTTPConnection") -> Readiness:
    """Request /readyz, and close the connection."""
    try:
        connection.request("GET", "/readyz")
        response = connection.getresponse()
        body = response.read(BODY_BYTES_MAX).decode(errors="replace").strip()
    finally:
        connection.close()
    fields = _fields_of(body)
    reason = fields.get("reason") or body or f"/readyz answered {response.status}"
    return Readiness(
        reason="" if response.status == 200 else reason,
        warning=fields.get("warning", ""),
        is_from_node=fields.get("status") in ("ready", "not ready"),
    )


def _fields_of(body: str) -> dict[str, str]:
    """Return the fields of a JSON object as texts, or none for any other body."""
    try:
        fields = json.loads(body)
    except ValueError:
        return {}
    return {name: str(value) for name, value in fields.items()} if isinstance(fields, dict) else {}
