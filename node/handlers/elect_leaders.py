# ElectLeaders, v0 to v2
# v1: unclean elections, a code for the whole    v2: flexible
"""Elects the preferred replicas as leaders, or any live replica (KIP-460), through the controller."""

from collections.abc import Iterable
from itertools import groupby

from quorumlog.metadata.requests import ElectionResult, ElectLeaders, ElectLeadersReply, TopicPartitions
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..kafka.api import Api, Call
from ..kafka.permissions import ALTER_CLUSTER
from ..kafka.services import ControllerServices
from .shared.decisions import submit_in_parts
from .shared.timeouts import request_timeout_s

PREFERRED, UNCLEAN = 0, 1
ALL = ("", -1)  # null in the request: all partitions


async def handle_elect_leaders(services: ControllerServices, call: Call[requests.ElectLeaders]) -> responses.ElectLeaders:
    named = call.message.topic_partitions
    wanted = [(topic.topic, partition) for topic in named or () for partition in topic.partitions]
    code = ErrorCode.none
    results = []
    kind = call.message.election_type if call.version >= 1 else PREFERRED
    if kind not in (PREFERRED, UNCLEAN):
        error = ClusterError(ErrorCode.invalid_request, f"unknown election type {kind}; allowed are {PREFERRED} and {UNCLEAN}")
        return {"error_code": error.code, "replica_election_results": _results(_refused(wanted, error))}
    async for part, reply in submit_in_parts(
        services,
        wanted if named is not None else [ALL],
        lambda part: ElectLeaders(preferred=kind == PREFERRED, partitions=None if named is None else _by_topic(part)),
        key=lambda tp: tp,
        timeout_s=request_timeout_s(call),
    ):
        if isinstance(reply, ClusterError):
            code = reply.code
            results += _refused(part if named is not None else (), reply)
        else:
            assert isinstance(reply, ElectLeadersReply)
            results += reply.partitions
    return {"error_code": code, "replica_election_results": _results(results)}


def _by_topic(partitions: Iterable[tuple[str, int]]) -> tuple[TopicPartitions, ...]:
    return tuple(
        TopicPartitions(topic, tuple(partition for _, partition in group))
        for topic, group in groupby(partitions, key=lambda tp: tp[0])
    )


def _refused(partitions: Iterable[tuple[str, int]], error: ClusterError) -> list[ElectionResult]:
    """Return an election result with the same error for each partition.

    Kafka repeats the error like this, because v0 has no error code for the whole response.
    """
    return [ElectionResult(topic, partition, error.code, error.message) for topic, partition in partitions]


def _results(results: Iterable[ElectionResult]) -> list[responses.ElectLeadersReplicaElectionResult]:
    return [
        {
            "topic": topic,
            "partition_result": [
                {"partition_id": result.partition, "error_code": result.error_code, "error_message": result.error_message}
                for result in group
            ],
        }
        for topic, group in groupby(results, key=lambda result: result.topic)
    ]


API = Api(key=ApiKey.ELECT_LEADERS, versions=range(3), handle=handle_elect_leaders, permissions=(ALTER_CLUSTER,), audited=True)
