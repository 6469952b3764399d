"""The directory in memory that the containers of a node's pod share. The node's container can only read it."""

import shutil
import tempfile
from pathlib import Path

from .api import Kubernetes
from .release import METRICS, Release, nodes_of_pod, suffix_of


class SharedPaths:
    """The paths in the in-memory directory that the containers of a node's pod share."""

    def __init__(self, root: Path = Path("/run/quorumlog")) -> None:
        self._root = root
        self.environment = root / "environment"  # the settings of the pod's first node, for `sh`
        self.config = root / "node.toml"  # the same for the operator's commands, during maintenance
        self.certs = root / "certs"  # a link, so that a certificate and its key change together
        self.ca = self.certs / "ca.pem"
        self.http_users = root / "http-users"
        self.first_password = root / "first-password"  # only until the cluster has begun
        self.new_password = root / "new-password"  # only until the agent has given it to the admin
        self.lock = root / "agent.lock"  # the node's preStop hook waits until the agent releases it

    def environment_of(self, node: int) -> Path:
        return self.environment.with_stem(self.environment.stem + suffix_of(node))

    def config_of(self, node: int) -> Path:
        return self.config.with_stem(self.config.stem + suffix_of(node))

    def fetch_metrics_user(self, kubernetes: Kubernetes, release: Release) -> None:
        """Copy the login for /metrics from its Secret, if the release has one. The node never sees a partial file."""
        if release.has_metrics_user:
            new = self.http_users.with_suffix(".new")
            new.write_text(f"{METRICS}:{kubernetes.password(METRICS)}\n", "utf-8")
            new.replace(self.http_users)

    def fetch_certificate(self, kubernetes: Kubernetes, release: Release, pod: int) -> None:
        """Copy the CA, and the certificate and key of each node of a pod, into the shared directory, if they have changed.

        All pods of a StatefulSet mount the same Secrets, so each pod requests its own instead: see `templates/keys.yaml`.
        """
        files: dict[str, bytes] = {}
        for node in nodes_of_pod(pod, release.nodes_per_pod):
            secret = release.node_secret(node)
            texts = kubernetes.as_account(secret).values(secret, "ca.crt", "tls.crt", "tls.key")
            files |= dict(zip((self.ca.name, f"node-{node}.pem", f"node-{node}.key"), map(str.encode, texts), strict=True))
        old = self.certs.resolve() if self.certs.exists() else None
        if old and files == {path.name: path.read_bytes() for path in old.iterdir()}:
            return
        new = Path(tempfile.mkdtemp(dir=self._root))
        for name, content in files.items():
            (new / name).write_bytes(content)
        link = new.with_suffix(".link")
        link.symlink_to(new.name)
        link.replace(self.certs)
        if old:
            shutil.rmtree(old)
