"""Runs the audit log of a node, and its copy in a topic."""

from ...measures.metrics import BYTES, Observe, counter, single
from ..feature import NodeFeature, NodeParts
from .log import open_audit
from .topic import AuditTopic


class Auditing(NodeFeature):
    """The feature that writes the node's audit events to a file and to a topic, as configured."""

    TITLE = "Audit log"
    METRICS = (counter("audit.lost", "Bytes that are missing in the audit log, because it could not be written", BYTES),)

    def __init__(self, parts: NodeParts) -> None:
        self._parts = parts
        config = parts.config
        host = parts.host
        leading = parts.leading
        self.topic = AuditTopic(config, leading.agreed_clock, leading.cluster, parts.topic_auto_creator, parts.forwarder)
        self.log = open_audit(config, host.clock, host.make_worker, self.topic)

    def observers(self) -> dict[str, Observe]:
        return {"audit.lost": single(lambda: self.log.lost_bytes)}

    def start(self) -> None:
        self._parts.leading.tasks.spawn(self.log.run(), "audit log")
        if self._parts.config.audit_topic:
            self._parts.leading.tasks.spawn(self.topic.run(), "audit topic")

    async def stop(self) -> None:
        await self.log.flush()
        await self.topic.finish()

    prepare_stop = stop  # the topic may have no leader after the handover

    async def close(self) -> None:
        await self.log.close()
