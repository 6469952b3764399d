"""Reads the identity of a cluster, which `wire/identity.py` compares with a pinned one."""

from quorumlog.wire.identity import ClusterIdentity
from quorumlog.wire.ids import NO_TOPIC_ID
from quorumlog.wire.reports import INCARNATION

from .client import Admin
from .configs import Kind, Resource
from .errors import if_offered


def read_identity(admin: Admin) -> ClusterIdentity:
    """Return the cluster's identity, with all topics that the user may see. This needs no permission. Raises AdminError."""
    metadata = admin.metadata()
    report = None
    if if_offered(admin.features.is_quorumlog):
        report = admin.transport.persist(lambda: admin.configs.state(Resource(Kind.TENANT, ""), INCARNATION.name))
    topic_ids = {name: topic.id or NO_TOPIC_ID for name, topic in metadata.topics.items()}
    return ClusterIdentity(metadata.cluster_id or "", report["incarnation"] if report else "", topic_ids)
