"""Finds the settings of the node and of topics that an operator should correct."""

from collections.abc import Iterator, Mapping

from quorumlog.metadata.features.restore import lost_replicas
from quorumlog.metadata.growth import finishing_command, grown_topics, open_step, steps_of
from quorumlog.wire.findings import ITEMS, THIS_NODE, Check, NodeFinding

from ..controller.cluster_view import ClusterView


def setting_findings(cluster: ClusterView, unknown_variables: Mapping[str, str]) -> Iterator[NodeFinding]:
    """Yield a finding for each variable that the node ignores, and each topic that has lost replicas or is still growing."""
    for name, advice in sorted(unknown_variables.items()):
        yield Check.UNKNOWN_VARIABLE.finding(f"the unknown variable {name!r} is ignored by {ITEMS}; {advice}", item=THIS_NODE)
    text = (
        f"topics have lost replicas in a restore: {ITEMS}. "
        "Reassign their partitions, or delete their setting quorumlog.original.replicas to accept this"
    )
    for topic, count in sorted(lost_replicas(cluster.image).items(), key=lambda entry: entry[0].startswith("_")):
        yield Check.LOST_REPLICAS.finding(text, item=f"{topic} (it had {count})", topic=topic)
    image = cluster.image
    for topic in grown_topics(image):
        step = open_step(steps_of(image, topic))
        if step and topic not in image.mirrored:  # only its source can finish it
            yield Check.OPEN_GROWTH.finding(
                f"no group gets the new partitions of {topic} until its growth is finished; "
                f"if the command has stopped, run `{finishing_command(topic, step.after)}`",
                topic=topic,
            )
