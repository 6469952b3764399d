"""What would happen if a node stopped now: the reasons against it."""

from collections.abc import Collection, Mapping
from typing import Any

from quorumlog.cli.output import listed

NAMED_MAX = 10  # partitions in one sentence


def reasons_against(
    node_id: int, topics: Mapping[str, Any], min_in_sync: Mapping[str, int], voters: Collection[int], up: Collection[int]
) -> list[str]:
    """`topics` are confluent_kafka's; `voters` are all of the metadata quorum, and `up` the nodes that respond.

    A partition that refuses acks=all already does so whether the node stops or not.
    """
    waiting, lost, refusing = [], [], []
    for name, topic in sorted(topics.items()):
        least = min_in_sync.get(name, 1)
        for number, partition in sorted(topic.partitions.items()):
            if node_id not in partition.isrs:
                continue
            left, needed = len(partition.isrs) - 1, min(least, len(partition.replicas))
            if left == 0 and node_id not in up:
                waiting.append(f"{name}-{number}")
            elif left == 0:
                lost.append(f"{name}-{number}")
            elif left < needed <= len(partition.isrs):
                refusing.append(f"{name}-{number}")
    return [
        *_quorum(node_id, voters, up),
        *_sentence(waiting, "can have a leader only when this node is up"),
        *_sentence(lost, "would have no leader: no other replica is in sync"),
        *_sentence(refusing, "would refuse acks=all: fewer in-sync replicas than min.insync.replicas"),
    ]


def _quorum(node_id: int, voters: Collection[int], up: Collection[int]) -> list[str]:
    left, majority = len(set(voters) & set(up) - {node_id}), len(voters) // 2 + 1
    if node_id not in voters or left >= majority:
        return []
    return [f"the metadata quorum would lose its majority: {left} of {len(voters)} voters would be up, and it needs {majority}"]


def _sentence(partitions: list[str], what: str) -> list[str]:
    if not partitions:
        return []
    return [f"{len(partitions)} partition{'s' * (len(partitions) != 1)} {what}: {listed(partitions, NAMED_MAX)}"]
