"""Tests of the cluster events in the DescribeConfigs response."""

import json
from types import SimpleNamespace

import pytest

from quorumlog.metadata.events import EventHistory
from quorumlog.metadata.image import Image
from quorumlog.metadata.records import TopicRecord
from quorumlog.metadata.replay import replay_all
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.metadata.given import uuid
from tests.node.reports.broker_reports import of_broker


def events(names, *, refuses=False):
    """Request the named reports from a node whose event history holds the creation of two topics."""
    history, image = EventHistory(), Image("test")
    for number in (1, 2):
        old, records = image, (TopicRecord(f"t{number}", uuid(number)),)
        image = replay_all(old, records, number, time_ms=1000 * number)
        history.on_image(old, image, records)
    return of_broker(names, history=history, authorizer=SimpleNamespace(refuses=lambda *_: refuses))


def test_a_request_continues_where_the_last_one_ended() -> None:
    """A client pages through the events by appending the start index to the name of the requested setting."""
    (first,) = events(["quorumlog.events"])
    page = json.loads(first.value or "")
    assert [(event["topic"], event["time_ms"], event["what"]) for event in page.pop("events")] == [
        ("t1", 1000, "created"),
        ("t2", 2000, "created"),
    ]
    assert page == {"next_index": 3, "first_time_ms": 1000, "is_last": True}
    (second,) = events(["quorumlog.events.2"])
    assert [event["topic"] for event in json.loads(second.value or "")["events"]] == ["t2"]


def test_other_settings_have_no_events() -> None:
    names = ["log.retention.ms", "quorumlog.events.x", "quorumlog.eventsx", "quorumlog.events." + 30 * "9"]
    assert events(names) == []


def test_a_client_that_may_not_describe_the_cluster_gets_none() -> None:
    """Reading events requires permission to describe the cluster, because events reveal all topic names."""
    with pytest.raises(ClusterError) as refused:
        events(["quorumlog.events"], refuses=True)
    assert refused.value.code is ErrorCode.cluster_authorization_failed
