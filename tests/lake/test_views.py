"""Tests of a captured table's current-state view in DuckDB. test_engines.py tests the view in Spark."""

import duckdb
import pytest

from quorumlog.connect.cdc.postgres.values import UNAVAILABLE
from tests.lake.histories import HISTORIES, INT, change, check, typed
from tests.sorting import slow_except


def test_the_view_shows_the_latest_row_of_each_key(scene):
    scene.topic = scene.cluster.create_topic(partitions=2)
    records = [("a", 1, 0, 9), ("a", 2, 0, 1), ("b", 3, 0, 2), ("b", None, 0, 3), ("c", 4, 0, 4), ("c", 5, 1, 5), (None, 6, 0, 6)]
    for key, number, partition, timestamp in records:
        scene.send(number and {"n": number}, key=key, partition=partition, timestamp=timestamp)
    scene.capture()
    assert scene.current("n") == [{"n": 2}, {"n": 5}]
    scene.send({"n": 7, "order": "new"}, key="b", partition=0)
    scene.capture()
    assert scene.current('n, "order"')[2] == {"n": 7, "order": "new"}


def test_change_events_are_applied(parquet):
    def send(op, number=0, blanks="", **row):
        event = {"after": {"id": number, **row} if row else None, "source": {"db": "shop"}, "op": op, "ts_ns": next(clock)}
        parquet.send(event, key=None if op == "t" else f'{{"id":{blanks}{number}}}', partition=number % 2)

    parquet.topic, clock = parquet.cluster.create_topic(partitions=2), iter(range(100))
    for number in (1, 2):
        send("c", number, part=0, note="truncated")
    send("t")
    for number in (3, 4, 5):
        send("r", number, part=1, note="large")
    parquet.capture("--split-columns")
    send("d", 4)
    send("u", 3, part=2, note=UNAVAILABLE)
    send("u", 3, " ", part=2.5, note=UNAVAILABLE)
    send("u", 5, part=3, note=None)
    parquet.capture("--split-columns")
    assert parquet.current() == [{"id": 3, "part": 2.5, "note": "large"}, {"id": 5, "part": 3, "note": None}]


@pytest.mark.sampled(every=7)
@pytest.mark.parametrize("name", slow_except(["numbers", "two formats", "tie", "tombstones", "wider key"], HISTORIES))
def test_a_view_is_right_or_fails(parquet, name):
    check(parquet, name, parquet.in_view, duckdb.InvalidInputException)


def test_the_name_of_a_topic_hides_no_part_of_the_view(parquet):
    parquet.topic = parquet.cluster.create_topic("lake-events", partitions=1)
    parquet.send(change("c", 1, 2)[2], key="1")
    parquet.capture()
    assert parquet.current() == [{"id": 1, "v": 2}]


def test_a_second_format_is_reported(parquet):
    parquet.send(change("c", 1, 1)[2], typed(1, INT, 2)[2])
    assert "queries of the current state fail" in parquet.call("run", "--until-end").stderr
