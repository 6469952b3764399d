"""The operations that need node processes. They have the form of those in operations.py."""

from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from quorumlog.admin import ApiKey
from quorumlog.admin.errors import Unavailable
from quorumlog.admin.metadata import topic_in
from tests.ageing.aged_cluster import AgedCluster
from tests.ageing.operations import (
    ELECTED,
    NODES,
    PAUSE_S,
    TIMEOUT_MS,
    TRUNCATED,
    batch_of,
    elect,
    move_coordinators,
    places_of,
    produce,
    produce_body,
    with_first,
)
from tests.support.waiting import wait_until


def truncate_logs(cluster: AgedCluster, _number: int) -> int:
    """Replace a paused leader, for which a batch of each partition waits. It appends them when it resumes, and truncates them.

    If it learns of the election first, nothing is truncated, and nothing is counted.
    """
    admin, places, controller = cluster.admin, places_of(TRUNCATED), cluster.controller()
    current = admin.topics.describe(TRUNCATED).leaders().values()
    old, new = sorted(set(NODES) - {controller}, key=lambda node_id: node_id not in current)
    if set(current) != {old}:
        elect(admin, dict.fromkeys(places, with_first(old)))
    admin.moves.reassign(dict.fromkeys(places, with_first(new)))
    produce(admin, dict.fromkeys(places, batch_of(cluster)))
    before = cluster.state(old)["truncations"]

    def is_replaced() -> bool:
        response = admin.transport.request(ApiKey.METADATA, {"topics": [{"name": TRUNCATED}]}, node=new)
        return set(topic_in(response.topics[0]).leaders().values()) == {new}

    named = [{"topic": TRUNCATED, "partitions": [place.partition for place in places]}]
    election = {"election_type": 0, "topic_partitions": named, "timeout_ms": TIMEOUT_MS}
    with ThreadPoolExecutor() as threads:
        with cluster.paused(old):
            late = produce_body(dict.fromkeys(places, batch_of(cluster)))
            produced = threads.submit(admin.transport.send, ApiKey.PRODUCE, late, node=old, versions=range(12, 13))
            elected = threads.submit(admin.transport.request, ApiKey.ELECT_LEADERS, election, node=controller)
            wait_until(lambda: is_replaced() or elected.done(), pause_s=PAUSE_S)
        with suppress(Unavailable):  # the paused node could not accept a new connection in time
            produced.result()
        elected.result()
    produce(admin, dict.fromkeys(places, batch_of(cluster)))  # the old leader has truncated before it acknowledges this
    return cluster.state(old)["truncations"] - before


def elect_controller(cluster: AgedCluster, _number: int) -> int:
    cluster.make_controller(cluster.controller() % len(NODES) + 1)
    return 1


def restart_node(cluster: AgedCluster, number: int) -> int:
    """Stop or kill a node that leads partitions, and start it again. The other nodes live on."""
    places = places_of(ELECTED)
    elect(cluster.admin, dict.fromkeys(places, with_first(cluster.RESTARTED)))
    produce(cluster.admin, dict.fromkeys(places, batch_of(cluster)))
    (cluster.processes.kill if number % 2 else cluster.processes.stop)(cluster.RESTARTED)
    cluster.processes.start(cluster.RESTARTED)
    return 1


DISRUPTIONS: Mapping[str, Callable[[AgedCluster, int], int]] = {
    "truncations": truncate_logs,
    "coordinators": move_coordinators,
    "controllers": elect_controller,
    "restarts": restart_node,
}
