"""The state of a node that Kafka's tests read directly, mostly to wait until a change has reached each broker."""

import base64
from collections.abc import Iterator
from uuid import UUID, uuid4

from quorumlog.metadata.image import Image
from quorumlog.node.node import Node


def metadata_index(node: Node) -> int:
    return node.cluster.image.index


def metadata(node: Node, known_index: int) -> dict | None:
    """Return the node's metadata as Kafka's metadata records of version 0 in JSON, or None if it has not changed."""
    image = node.cluster.image
    if image.index == known_index:
        return None
    return {"index": image.index, "records": [*_brokers(image), *_topics(image), *_configs(image), *_acls(image)]}


def replica(node: Node, topic: str, index: int) -> dict | None:
    """Return the role, the offsets and the producers of the node's replica of a partition, or None if it has none."""
    for partition in node.replicas.of_topic(topic, node.cluster.image):
        if partition.tp.partition == index:
            return {
                "isLeader": partition.role.name == "LEADER",
                "leaderEpoch": partition.replica.leader_epoch,
                "logStartOffset": partition.log_start_offset,
                "lastStableOffset": partition.last_stable_offset,
                "highWatermark": partition.high_watermark,
                "logEndOffset": partition.log_end_offset,
                "producers": [{"id": producer_id, "epoch": state.epoch} for producer_id, state in partition.known_producers()],
                "dataDirectory": node.config.data_dir,
            }
    return None


def users(node: Node) -> list[dict]:
    return [{"name": name, "mechanism": mechanism.sasl_name} for name, mechanism in node.cluster.image.access.credentials]


def token_count(node: Node) -> int:
    return len(node.cluster.image.access.tokens)


def _brokers(image: Image) -> Iterator[dict]:
    for broker in image.brokers.values():
        yield {
            "record": "REGISTER_BROKER_RECORD",
            "brokerId": broker.node_id,
            "incarnationId": _text(broker.incarnation_id),
            "brokerEpoch": broker.broker_epoch,
            "endPoints": [
                {"name": listener.name, "host": listener.host, "port": listener.port, "securityProtocol": 0}
                for listener in broker.listeners
            ],
            "features": [],
            "rack": broker.rack,
            "fenced": broker.fenced,
        }


def _topics(image: Image) -> Iterator[dict]:
    for topic in image.topics.values():
        yield {"record": "TOPIC_RECORD", "name": topic.name, "topicId": _text(topic.topic_id)}
        for partition in topic.partitions.values():
            yield {
                "record": "PARTITION_RECORD",
                "topicId": _text(topic.topic_id),
                "partitionId": partition.partition,
                "replicas": partition.replicas,
                "isr": [node_id for node_id in partition.replicas if node_id in partition.isr],
                "eligibleLeaderReplicas": partition.elr,
                "addingReplicas": partition.adding,
                "removingReplicas": partition.removing,
                "leader": partition.leader,
                "leaderEpoch": partition.leader_epoch,
                "partitionEpoch": partition.partition_epoch,
            }


def _configs(image: Image) -> Iterator[dict]:
    by_type = {2: image.topic_configs, 4: image.broker_configs, 16: image.client_metrics_configs, 32: image.group_configs}
    for kind, resources in by_type.items():
        for resource, settings in resources.items():
            for name, value in settings.items():
                yield {"record": "CONFIG_RECORD", "resourceType": kind, "resourceName": resource, "name": name, "value": value}


def _acls(image: Image) -> Iterator[dict]:
    for acl in image.access.acls:
        yield {
            "record": "ACCESS_CONTROL_ENTRY_RECORD",
            "id": _text(uuid4()),
            "resourceType": acl.resource_type,
            "resourceName": acl.resource_name,
            "patternType": acl.pattern_type,
            "principal": acl.principal,
            "host": acl.host,
            "operation": acl.operation,
            "permissionType": acl.permission,
        }


def _text(uuid: UUID) -> str:
    return base64.urlsafe_b64encode(uuid.bytes).decode().rstrip("=")
