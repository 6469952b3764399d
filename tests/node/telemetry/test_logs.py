"""Tests of the log line formats, and of the summary that reports many partitions in one line."""

import json
import logging
import sys
from collections.abc import Iterator
from datetime import datetime
from uuid import UUID

import pytest

from quorumlog.metadata.records import BrokerChange, RemoveTopic, TopicRecord
from quorumlog.node.summaries import CHANGES, LogSummary, cause_of
from quorumlog.node.telemetry.logs import JsonFormatter, TextFormatter
from quorumlog.partitions.partition import ReplicaRole
from quorumlog.wire.ids import TopicPartition

EVENTS = TopicPartition("events", 3)
logger = logging.getLogger("quorumlog.test")


@pytest.fixture
def lines(caplog: pytest.LogCaptureFixture) -> Iterator[list[tuple[str, str]]]:
    """The level and message of each line that is logged during the test."""
    caplog.set_level(logging.DEBUG, logger.name)
    found: list[tuple[str, str]] = []

    class RecordingHandler(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            found.append((record.levelname, record.getMessage()))

    keeper = RecordingHandler()
    logger.addHandler(keeper)
    yield found
    logger.removeHandler(keeper)


def test_a_name_cannot_forge_a_line() -> None:
    """The text formatter escapes control characters in text from a client, and keeps all other characters."""
    record = logger.makeRecord(logger.name, logging.INFO, "f", 1, "user %s", ("Jörg\nINFO forged\x1b[2J",), None)
    assert TextFormatter("%(levelname)s %(message)s").format(record) == r"INFO user Jörg\nINFO forged\x1b[2J"


def test_a_json_line_has_time_node_and_partition() -> None:
    """A JSON log line has the time with its zone, the node, and the partition if the message begins with one."""
    formatter = JsonFormatter(node_id=7)
    formatter.epoch_of = {EVENTS: 5}.get
    record = logger.makeRecord(logger.name, logging.INFO, "f", 1, "%s: led by node %d", (EVENTS, 2), None)
    line = json.loads(formatter.format(record))
    told = datetime.fromisoformat(line.pop("time"))
    assert told.utcoffset() is not None and abs(told.timestamp() - record.created) < 0.002
    assert line == {
        "level": "info",
        "node": 7,
        "logger": "quorumlog.test",
        "message": "events-3: led by node 2",
        "topic": "events",
        "partition": 3,
        "epoch": 5,
    }
    other = json.loads(formatter.format(logger.makeRecord(logger.name, logging.INFO, "f", 1, "stopping", (), None)))
    assert "topic" not in other


def test_a_json_line_has_its_exception() -> None:
    """A JSON log line carries the logged exception in its `exception` field."""
    try:
        raise ValueError("why")
    except ValueError:
        record = logger.makeRecord(logger.name, logging.ERROR, "f", 1, "it failed", (), sys.exc_info())
    assert "ValueError: why" in json.loads(JsonFormatter(1).format(record))["exception"]


def test_many_partitions_make_one_line(lines: list[tuple[str, str]]) -> None:
    """Role changes of many partitions are logged as one INFO line with the cause, and in detail at DEBUG."""
    summary = LogSummary(logger)
    for number in range(312):
        summary.add(CHANGES[ReplicaRole.FOLLOWER, ReplicaRole.LEADER], "%s: leader", TopicPartition("events", number))
    for number in range(100):
        summary.add(CHANGES[ReplicaRole.FOLLOWER, ReplicaRole.FOLLOWER], "%s: follower", TopicPartition("other", number))
    summary.log("node 2 was fenced")
    told = [text for level, text in lines if level == "INFO"]
    assert told == ["leads 312 partitions more, follows 312 less, follows 100 in a new epoch: node 2 was fenced"]
    assert len(lines) == 413


def test_a_single_partition_is_logged_without_a_summary(lines: list[tuple[str, str]]) -> None:
    """A summary of one partition logs that partition's own line, and an empty summary logs nothing."""
    LogSummary(logger).log("node 2 was fenced")
    summary = LogSummary(logger)
    summary.add(CHANGES[ReplicaRole.OFFLINE, ReplicaRole.LEADER], "%s: leader", EVENTS)
    summary.log("100% sure")
    assert lines == [("INFO", "events-3: leader: 100% sure")]


def test_partitions_without_a_change_are_summarized(lines: list[tuple[str, str]]) -> None:
    """A leader proposes its present ISRs to settle proposals that got no response, and the controller accepts them."""
    summary = LogSummary(logger)
    for number in range(2):
        summary.add([], "%s: in sync are [1, 2]", TopicPartition("events", number))
    summary.log()
    assert [text for level, text in lines if level == "INFO"] == ["leaves 2 partitions unchanged"]


def test_every_role_change_has_a_log_phrase() -> None:
    assert set(CHANGES) == {(old, new) for old in ReplicaRole for new in ReplicaRole}


def test_causes_are_named_and_counted() -> None:
    """`cause_of` names a single metadata change, and gives a count for many similar ones."""
    fenced = BrokerChange(2, 5, fenced=True, in_shutdown=False)
    assert cause_of([fenced]) == "node 2 was fenced"
    topics = [TopicRecord(f"t{number}", UUID(int=number)) for number in range(40)]
    assert cause_of(topics[:1]) == "topic t0 was created"
    assert cause_of([fenced, *topics, RemoveTopic(UUID(int=1))]) == (
        "node 2 was fenced, 40 topics were created, 1 topic was deleted"
    )
    assert cause_of([BrokerChange(node, 5, fenced=True, in_shutdown=False) for node in range(9)]).endswith("and 6 changes more")
    assert cause_of([]) == ""
    assert cause_of(None) == "as the cluster stands"
