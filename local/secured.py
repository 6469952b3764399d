"""Sets up a local cluster whose clients authenticate with SCRAM over TLS.

DIR/certs/               a CA, and the certificate that the nodes present to clients
DIR/admin-password       the password of the user admin, which may do everything
DIR/client.properties    for --command-config and for Kafka's own tools
"""

import datetime
import secrets
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from quorumlog.local.cluster import LocalProcesses
from quorumlog.local.layout import LocalClusterError, read_layout, write_new

ADMIN, MECHANISM = "admin", "SCRAM-SHA-512"
HOSTS = ("localhost", "127.0.0.1")
PASSWORD_BYTES = 18
CERTIFICATE_VALIDITY = datetime.timedelta(days=825)
CLIENT_PROPERTIES = """\
bootstrap.servers={servers}
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location={authority}
sasl.mechanism={mechanism}
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}" password="{password}";
"""


@dataclass(frozen=True, slots=True)
class SecuredLocal:
    """A local cluster with TLS and SCRAM: the certificates, password and client settings in its directory."""

    directory: Path

    @property
    def password_file(self) -> Path:
        return self.directory / "admin-password"

    @property
    def client_properties(self) -> Path:
        return self.directory / "client.properties"

    @property
    def exists(self) -> bool:
        """Whether the directory has a secured cluster. A cluster that was once secured stays so."""
        return self.password_file.exists()

    def up(
        self,
        processes: LocalProcesses,
        *,
        node_count: int | None,
        base_port: int | None,
        settings: Mapping[str, str],
        timeout_s: float,
    ) -> None:
        """Start the cluster like `LocalProcesses.up`, but with TLS and an admin user, and write client.properties."""
        self._prepare()
        processes.up(
            node_count=node_count,
            base_port=base_port,
            settings={**self._settings, **settings},
            format_options=[f"--add-scram={MECHANISM}=[name={ADMIN},passwordfile={self.password_file}]"],
            timeout_s=timeout_s,
        )
        self._write_client_properties(processes.bootstrap_servers)

    def _prepare(self) -> None:
        """Create the missing certificates and password. Raises LocalClusterError if the directory has a cluster without users."""
        from quorumlog.local.certificates import listener_pair, make_certificates  # `local up --memory` lacks its library

        layout = read_layout(self.directory)
        has_data = layout is not None and (
            layout.formatted or any(node.data_dir.exists() for node in layout.nodes(self.directory))
        )
        if has_data and not self.exists:
            raise LocalClusterError(f"the cluster in {self.directory} has no administrator: --secure needs a new directory")
        make_certificates(self._certificates, cluster_id="local", specs=[listener_pair(HOSTS)], validity=CERTIFICATE_VALIDITY)
        if not self.exists:
            write_new(self.password_file, secrets.token_urlsafe(PASSWORD_BYTES).encode(), 0o600)

    @property
    def _certificates(self) -> Path:
        return self.directory / "certs"

    @property
    def _settings(self) -> dict[str, str]:
        return {
            "kafka_listen": "SASL_SSL://{kafka}",
            "kafka_advertised": "",
            "super_users": f"User:{ADMIN}",
            "tls_certificate_file": str(self._certificates / f"listener-{HOSTS[0]}.pem"),
            "tls_key_file": str(self._certificates / f"listener-{HOSTS[0]}.key"),
        }

    def _write_client_properties(self, bootstrap_servers: str) -> None:
        text = CLIENT_PROPERTIES.format(
            servers=bootstrap_servers,
            authority=self._certificates / "ca.pem",
            mechanism=MECHANISM,
            user=ADMIN,
            password=self.password_file.read_text().strip(),
        )
        self.client_properties.unlink(missing_ok=True)
        write_new(self.client_properties, text.encode(), 0o600)
