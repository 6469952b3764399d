"""What a cluster's nodes say about it, read with as few requests as possible."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import click

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli.clients import admin_client, cluster_at, metadata
from quorumlog.cli.cluster.overview import Broker, summarize
from quorumlog.cli.cluster.uncounted import uncounted_in
from quorumlog.cli.connection import reach
from quorumlog.cli.connection.reach import Answer, Finding
from quorumlog.cli.python_client import with_retries


@dataclass(frozen=True, slots=True)
class Move:
    """A partition on its way to other nodes."""

    to: Sequence[int]
    adding: Sequence[int]


@dataclass(frozen=True, slots=True)
class State:
    """`summary` is what `cluster status` prints; `complaint` says why there is no quorum."""

    summary: dict[str, Any]
    complaint: str | None = None
    moves: Mapping[str, Move] = field(default_factory=dict)  # by partition


@dataclass(frozen=True, slots=True)
class _Answers:
    """Of the requests that confluent-kafka does not have."""

    brokers: Sequence[Broker] | None = None
    uncounted: Sequence[int] = ()
    moves: Mapping[str, Move] = field(default_factory=dict)


def read_state(given: Servers) -> State:
    """Raises ClickException if no node answers."""
    answers = reach.query_all(given)
    useful = [answer for answer in answers if answer.finding in (Finding.GOOD, Finding.LEADERLESS)]
    if not useful:
        raise click.ClickException(reach.describe(answers))
    complaint = None if any(answer.finding is Finding.GOOD for answer in useful) else reach.describe(answers)
    servers = given.at(answer.address for answer in useful)
    with cluster_at(servers, needs_quorum=False):
        found = metadata(admin_client(servers))
    leader = next((answer.leader for answer in useful if answer.leader is not None), None)
    details = _details(servers, useful, leader)
    brokers = details.brokers or [Broker(broker.id, f"{broker.host}:{broker.port}") for broker in found.brokers.values()]
    responding = reach.responding(servers.at(broker.address for broker in brokers))
    summary = summarize(found, brokers, responding, controller=leader, has_quorum=complaint is None)
    return State(summary | {"uncounted_voters": list(details.uncounted)}, complaint, details.moves)


def _details(servers: Servers, answers: Sequence[Answer], leader: int | None) -> _Answers:
    lists_fenced = any(answer.lists_fenced for answer in answers)
    if not lists_fenced and leader is None:
        return _Answers()

    def request(client: Any) -> _Answers:
        brokers = _brokers(client.describe_cluster()["brokers"]) if lists_fenced else None
        if leader is None:  # without a controller, or without the permission to describe the cluster
            return _Answers(brokers)
        return _Answers(brokers, uncounted_in(client.describe_metadata_quorum()), _moves(client.list_partition_reassignments()))

    return with_retries(servers, request)


def _brokers(described: Sequence[Mapping[str, Any]]) -> list[Broker]:
    return [Broker(one["broker_id"], f"{one['host']}:{one['port']}", one.get("is_fenced", False)) for one in described]


def _moves(found: Mapping[Any, Mapping[str, list[int]]]) -> dict[str, Move]:
    """From kafka-python's reassignments."""
    return {
        f"{place.topic}-{place.partition}": Move(
            to=[node for node in one["replicas"] if node not in one["removing_replicas"]], adding=one["adding_replicas"]
        )
        for place, one in sorted(found.items())
    }
