"""Helpers that call a node's API handlers with encoded requests and stub services."""

import asyncio
import inspect
from types import SimpleNamespace
from typing import Any, cast

import pytest

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.metadata.image import Image
from quorumlog.node.api_table import API_TABLE
from quorumlog.node.kafka.api import Call
from quorumlog.node.kafka.services import Services
from quorumlog.node.leading.reports import ReportRequest, read_reports
from quorumlog.node.leading.write import Writes
from quorumlog.node.replication.node_health.disk_space import DiskSpace
from quorumlog.partitions.checks.inspection import InspectedBatch
from quorumlog.security.authorizer import Authorizer
from quorumlog.security.client import Client
from quorumlog.wire.batches import read_header
from quorumlog.wire.codec import decode_request, decode_response, encode_request, encode_response
from quorumlog.wire.ids import TopicPartition
from tests.node.complete import missing_fields

UNCHECKED = Authorizer(lambda: Image(""))
"""An authorizer that allows every client to do everything."""
CONNECTED = SimpleNamespace(refuses_batches=lambda tp: False)
"""The `Isolation` of a node that reaches the others."""


def call_api(services: Any, key: int, version: int, body: dict[str, Any]) -> Any:
    """Pass a request through the wire codec and its API handler, and return the decoded response.

    `services` needs only the attributes of `Services` that the handler uses.
    """
    message = decode_request(key, version, encode_request(key, version, body))

    async def answer() -> Any:
        result = API_TABLE[key].handle(cast(Services, services), Call(version, message, "client", Client("10.0.0.1")))
        return await result if inspect.isawaitable(result) else result

    response = asyncio.run(answer())
    assert missing_fields(key, version, response) == []
    return decode_response(key, version, encode_response(key, version, response))


def leading(append, *, transaction_to_verify=None, high_watermark=0, **more):
    """Return a stub of a leader partition that accepts every batch and passes it to `append`."""

    def inspect_if_small(records, **_):
        return InspectedBatch(records, read_header(records), config)

    config = TopicConfig()
    appender = SimpleNamespace(inspect_if_small=inspect_if_small, append=append, transaction_to_verify=transaction_to_verify)
    status = SimpleNamespace(check_leads=lambda: None)
    replica = SimpleNamespace(high_watermark=high_watermark)
    return HashableNamespace(
        **{"tp": TopicPartition("t", 0)} | more, replica=replica, config=config, appender=appender, status=status
    )


class HashableNamespace(SimpleNamespace):
    __hash__ = object.__hash__


def writes():
    """Return a `Writes` service for a stub node that has no features and unlimited disk space."""
    effects = SimpleNamespace(subscribe=lambda _: None, perform=lambda *_: None, perform_appends=lambda *_: None)
    clock = SimpleNamespace(now=lambda: 0.0, wall_ms=lambda: 0)
    return Writes(SimpleNamespace(effects=effects), clock, clock, DiskSpace(), print)


def reported(reporters, kind, names, *, resource="", client=None, authorizer=UNCHECKED):
    """Return the DescribeConfigs entries of the named reports, which must complete without waiting."""
    with pytest.raises(StopIteration) as done:
        read_reports(reporters, kind, names, ReportRequest(client, authorizer, resource)).send(None)
    return done.value.value
