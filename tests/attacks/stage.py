"""The setup for the attack tests: a secured node, its users, and the attacker's connections."""

import json
import secrets
import ssl
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka.admin import AdminClient, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion
from joserfc.jwk import KeySet, RSAKey

from quorumlog.wire.errors import ErrorCode
from tests.clients.access import LISTENER, PROTOCOL, Access, SecuredListener
from tests.cluster.listeners import ListenersCluster, cluster_with
from tests.cluster.raw import MEGABYTE, RawConnection

ATTACKER = "127.0.0.2"  # so that the node can distinguish the attacker from other clients
AUDIENCE = "logs"
OUTSIDER = "mallory"  # a user without any permission
HELD_BYTES_MAX = 64 * MEGABYTE
SETTINGS = {
    "sasl_mechanisms": "SCRAM-SHA-512,SCRAM-SHA-256,PLAIN,OAUTHBEARER",
    "oauth_audience": AUDIENCE,
    "request_bytes_total_max": HELD_BYTES_MAX,
    "response_bytes_total_max": HELD_BYTES_MAX,
}
TIMEOUT_S = 60.0


@dataclass(frozen=True, slots=True)
class AttackedNode:
    """A secured single-node cluster and its users, so that attacks and normal clients reach the same process."""

    cluster: ListenersCluster
    insider: Access  # a user with all permissions
    outsider: Access
    provider_key: RSAKey  # signs the tokens that the node accepts
    is_quick: bool  # a functional test, which does not wait for the time limits of the node

    @property
    def address(self) -> str:
        return self.insider.bootstrap_servers

    @property
    def pid(self) -> int | None:
        return self.cluster.pid(1)

    def connect(self) -> RawConnection:
        """Open a plain TCP connection to the node's TLS port. Raises OSError."""
        return RawConnection(self.address, source=ATTACKER, timeout_s=TIMEOUT_S)

    def connect_securely(self, *, receive_buffer_bytes: int | None = None) -> RawConnection:
        """Open a TLS connection to the node, without authenticating. Raises OSError."""
        tls = ssl.create_default_context(cafile=str(self.insider.authority))
        return RawConnection(
            self.address, source=ATTACKER, timeout_s=TIMEOUT_S, tls=tls, receive_buffer_bytes=receive_buffer_bytes
        )

    def log_in(self, access: Access, *, receive_buffer_bytes: int | None = None) -> RawConnection:
        """Open a TLS connection, and authenticate with SASL/PLAIN. Raises OSError or PermissionError."""
        connection = self.connect_securely(receive_buffer_bytes=receive_buffer_bytes)
        connection.ask("sasl_handshake", 1, mechanism="PLAIN")
        answer = connection.ask("sasl_authenticate", 2, auth_bytes=f"\0{access.user}\0{access.password}".encode())
        if answer.error_code != ErrorCode.none:
            connection.close()
            raise PermissionError(answer.error_message)
        return connection


def administrator(cluster: ListenersCluster) -> AdminClient:
    """Return an admin client for the cluster that logs no errors when the node stops."""
    return AdminClient({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 2})


@contextmanager
def running_attacked_node(*, is_quick: bool = False) -> Iterator[AttackedNode]:
    """Start a secured node with one privileged and one unprivileged user, and yield it as an `AttackedNode`."""
    key = RSAKey.generate_key(2048, auto_kid=True)
    with closing(SecuredListener()) as gate, tempfile.TemporaryDirectory(prefix="quorumlog-attacks-") as name:
        keys = Path(name) / "keys.json"
        keys.write_text(json.dumps(KeySet([key]).as_dict(private=False)))
        settings = gate.quorumlog_settings | SETTINGS | {"oauth_keys": str(keys)}
        with cluster_with({LISTENER: PROTOCOL}, nodes=1, **settings) as cluster:
            admin = administrator(cluster)
            insider = gate.admit(admin, cluster.bootstrap(LISTENER))
            password = secrets.token_urlsafe(24)
            credential = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
            wanted = UserScramCredentialUpsertion(OUTSIDER, credential, password.encode())
            admin.alter_user_scram_credentials([wanted])[OUTSIDER].result(TIMEOUT_S)
            yield AttackedNode(cluster, insider, insider.as_user(OUTSIDER, password), key, is_quick)
