"""The settings of the node in a pod."""

from pathlib import Path

from quorumlog.node.config import ConfigError, NodeConfig, load_config
from quorumlog.node.config.budgets import MEMORY_BYTES_MIN

from .release import (
    ADMIN,
    EXTERNAL_PORT,
    FIRST_VOTERS,
    HTTP_PORT,
    KAFKA_PORT,
    PEER_PORT,
    RESET_ADDRESS,
    ChartError,
    Release,
    port_of,
    position_of,
    suffix_of,
)
from .shared import SharedPaths

DATA_DIR = Path("/data/node")
INT64_MAX = 2**63 - 1
LARGEST_MESSAGE_DIVISOR = 8  # one request or response may have this part of the memory


def node_settings(
    release: Release, node: int, shared: SharedPaths, *, rack: str, memory_bytes: int, has_ipv6: bool
) -> dict[str, str]:
    """Return all settings of a pod's node: its place, limits that fit its memory, the user's settings and the chart's."""
    settings = _user_settings(release) | _chart_settings(release, node, shared, "[::]" if has_ipv6 else "0.0.0.0")
    config = _config(settings)
    limits = {"memory_bytes": str(max(MEMORY_BYTES_MIN, memory_bytes))}
    for name in ("request_bytes_max", "fetch_bytes_max"):
        limits[name] = str(min(getattr(config, name), memory_bytes // LARGEST_MESSAGE_DIVISOR))
    return {"rack": rack, "host": release.pod_name(node)} | limits | settings


def with_reset_listener(settings: dict[str, str]) -> dict[str, str]:
    """Return the settings with a listener on the pod's loopback, whose clients are super users without a login."""
    listeners = {name: f"{settings[name]},PLAINTEXT://{RESET_ADDRESS}" for name in ("kafka_listen", "kafka_advertised")}
    access = {
        "super_users": f"{settings['super_users']};User:ANONYMOUS",
        "allow_anonymous_registry_access": "false",  # or anonymous clients on the network would be super users, too
    }
    return settings | listeners | access


def check_settings(release: Release) -> None:
    """Validate the release's node settings before any node is restarted. Raises ChartError if a node would not start."""
    fixed = _chart_settings(release, 1, SharedPaths(), "0.0.0.0")
    if taken := sorted(fixed.keys() & release.settings.keys()):
        raise ChartError(f"settings: the chart sets {', '.join(taken)}")
    if "SCRAM-SHA-512" not in _config(_user_settings(release) | fixed).sasl_mechanism_names:
        raise ChartError("settings: sasl_mechanisms lacks SCRAM-SHA-512, with which the chart logs in")


def _config(settings: dict[str, str]) -> NodeConfig:
    try:
        return load_config(environment={}, overrides=settings)
    except ConfigError as error:
        raise ChartError(f"settings: {error}") from error


def _user_settings(release: Release) -> dict[str, str]:
    """Return the user's settings as strings, with the admin user added to `super_users`."""
    chosen = {name: _as_text(value) for name, value in release.settings.items()}
    return chosen | {"super_users": ";".join(filter(None, (f"User:{ADMIN}", chosen.get("super_users"))))}


def _as_text(value: str | int | bool) -> str:
    """Return a setting as text. Helm reads numbers as floats, and so rounds Kafka's usual "unlimited" up beyond 64 bits."""
    if isinstance(value, bool):
        return str(value).lower()
    return str(min(value, INT64_MAX)) if isinstance(value, int) else value


def _chart_settings(release: Release, node: int, shared: SharedPaths, any_address: str) -> dict[str, str]:
    """Return the settings that the chart sets for a node, and that the user may not override."""
    kafka_port, peer_port, http_port = (port_of(node, port) for port in (KAFKA_PORT, PEER_PORT, HTTP_PORT))
    listeners = [("INTERNAL", kafka_port, f"{release.host(node)}:{kafka_port}")]
    if release.external:
        listeners.append(("EXTERNAL", port_of(node, EXTERNAL_PORT), release.external.address(node)))
    # The host is the pod and not its machine, so that replicas stay apart wherever Kubernetes moves the pod.
    host = {"host": release.pod_name(node)} if release.nodes_per_pod > 1 else {}
    return host | {
        "node_id": str(node),
        "cluster_id": release.cluster_id,
        "data_dir": f"{DATA_DIR}{suffix_of(node)}",
        "voters": ",".join(f"{voter}@{release.host(voter)}:{PEER_PORT}" for voter in FIRST_VOTERS),
        "quorum_learner": str(position_of(node) == 1).lower(),  # so a pod has at most one voter
        "peer_listen": f"{any_address}:{peer_port}",
        "peer_advertised": f"{release.host(node)}:{peer_port}",
        "kafka_listen": ",".join(f"{name}://{any_address}:{port}" for name, port, _ in listeners),
        "kafka_advertised": ",".join(f"{name}://{address}" for name, _, address in listeners),
        "kafka_protocols": ",".join(f"{name}:SASL_SSL" for name, _, _ in listeners),
        "http_listen": f"{any_address}:{http_port}",
        "http_advertised": f"INTERNAL://{release.host(node)}:{http_port}",  # the clients' Service may lack this port
        "http_tls": "true",
        "http_users_file": str(shared.http_users) if release.has_metrics_user else "",
        "certs_dir": str(shared.certs),
        "tls_certificate_file": str(shared.certs / f"node-{node}.pem"),
        "tls_key_file": str(shared.certs / f"node-{node}.key"),
    }
