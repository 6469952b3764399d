"""Has the replicas of a run's topics compared at its end, as `quorumlog partitions verify` does."""

from collections.abc import Sequence

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.logs import comparison_gaps

from .messages import ComparedReplicas


def compare_replicas(admin: Admin, topics: Sequence[str]) -> ComparedReplicas:
    """Return which partitions agree, differ, or could not be compared, as with Apache Kafka."""
    compared = ComparedReplicas()
    try:
        requests = {topic: admin.logs.verify(topic) for topic in topics}
        for topic, request in requests.items():
            comparisons = admin.logs.wait_for_comparison(topic, request)
            numbers = [partition.number for partition in admin.topics.describe(topic).partitions]
            compared.uncompared += comparison_gaps(topic, numbers, comparisons)
            for comparison in comparisons:
                if comparison.difference is not None:
                    compared.differences.append(f"the replicas of {topic}-{comparison.partition} differ: {comparison.difference}")
                elif not comparison.uncompared:
                    compared.agreeing += 1
    except AdminError as error:
        compared.uncompared.append(f"the cluster has not compared them: {error}")
    return compared
