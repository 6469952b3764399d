"""One node: its version, its certificates and its settings. The routes of the cluster have its state and its partitions."""

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from fastapi import APIRouter

from quorumlog.admin import Unavailable
from quorumlog.admin.configs import Resource
from quorumlog.admin.nodes import Facts

from .cluster import state_of
from .common import Number, Viewing
from .topics.changes import TopicSetting, shown_settings

router = APIRouter(tags=["Nodes"])
MAX_AGE_S = 5.0
RESPONDING = ("up", "fenced")


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """A node's version and the expiry of its certificates.

    Empty for a node that does not respond, for Apache Kafka, and without DESCRIBE_CONFIGS on the cluster.
    """

    version: str | None
    certificate_days: Mapping[str, int]  # days until expiry, by the certificate's use
    warnings: Sequence[str]


@router.get("/node")
def describe_node(viewer: Viewing, node: Number) -> NodeFacts:
    """Show the version of a node, and when its certificates expire."""
    responds = state_of(viewer).node(node).state in RESPONDING
    facts = viewer.cache(("node", node), MAX_AGE_S, lambda: viewer.prober.nodes.facts(node)) if responds else Facts()
    return NodeFacts(facts.version, facts.days_left(time.time()), facts.warnings(node, time.time()))


@router.get("/node/settings")
def list_node_settings(viewer: Viewing, node: Number) -> list[TopicSetting]:
    """List the settings of a node with their sources, defaults included."""
    if state_of(viewer).node(node).state not in RESPONDING:
        raise Unavailable(f"node {node} does not respond, and no other node knows its settings")
    return shown_settings(viewer, Resource.broker(node))
