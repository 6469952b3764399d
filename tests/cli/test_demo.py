"""Unit tests of the demo's order generation, order stream and wait measurements.

tests/chaos/command/test_result.py tests the record counts.
"""

import gzip
import json
from pathlib import Path

import pytest
from confluent_kafka import Producer

from quorumlog.chaos.demo.check import read_back
from quorumlog.chaos.demo.orders import (
    DemoOrder,
    OrdersError,
    count_orders_in,
    event_number,
    made_up_orders,
    order_name,
    orders_in,
)
from quorumlog.chaos.demo.stream import FailOver, LongestWait, OrderStream
from quorumlog.chaos.load.ledger import Ledger, Sent
from quorumlog.chaos.tally import tally
from quorumlog.checker.history import HistoryWriter, Outcome, Send, read_history
from tests.cli.conftest import Run


def order(number: int) -> DemoOrder:
    return DemoOrder(number, f"c{number % 3}", {"total": number * 2})


@pytest.fixture
def ledger(tmp_path: Path):
    with HistoryWriter(tmp_path / "history") as history:
        yield Ledger(history)


@pytest.mark.parametrize("value", [b"", b"nonsense", b'{"event": x, "a": 1}', b'{"event": 99, "total": 198}', b'{"event": 1}'])
def test_an_altered_record_does_not_count_as_the_sent_order(value: bytes) -> None:
    """A record whose bytes differ from those sent gets a different name, so it does not count as the delivered order."""
    sent = order(1).value
    assert order_name(b"c1", sent) not in (order_name(b"c1", value), order_name(b"c1", sent.replace(b"2", b"3")))


def test_wait_counts_only_while_something_is_outstanding() -> None:
    """The longest wait excludes idle time, and is measured from the last response while sends are outstanding."""
    wait = LongestWait()
    wait.on_sent(10.0)
    wait.on_answered(10.5)
    wait.on_sent(20.0)
    wait.on_sent(20.1)
    wait.on_answered(20.2)
    wait.on_answered(21.0)
    assert wait.longest_s == pytest.approx(0.8)
    assert wait.outstanding == 0


def test_fail_over_ends_with_an_order_sent_after_it_began() -> None:
    """A partition's failover ends only when an order sent after the leader died is acknowledged."""
    fail_over = FailOver(began_s=5.0, first_order=100, pending={0, 3})
    fail_over.on_acknowledged(0, 99, 5.1)
    fail_over.on_acknowledged(1, 100, 5.2)
    fail_over.on_acknowledged(0, 100, 5.5)
    fail_over.on_acknowledged(0, 101, 5.6)
    assert (fail_over.pending, fail_over.took_s) == ({3}, {0: 0.5})


def test_made_up_orders_are_the_same_each_time() -> None:
    """Generated orders are determined by the seed, and each contains its own sequence number."""
    orders = list(made_up_orders(500))
    assert orders == list(made_up_orders(500)) != list(made_up_orders(500, seed=2))
    assert [event_number(order.value) for order in orders] == list(range(500))
    assert 100 < len({order.customer for order in orders}) < 500
    assert all(json.loads(order.value)["customer"] == int(order.customer) for order in orders)


def test_orders_are_read_from_a_csv_file(tmp_path: Path) -> None:
    """Each row of a plain or gzipped CSV file becomes an order with all its columns, keyed by the customer if present."""
    rows = 'InvoiceNo,Description,CustomerID\n1,"Häkel, rot",17850\n1,"two\nlines",17850\n2,plain,\n'
    for path, content in ((tmp_path / "a.csv", rows.encode()), (tmp_path / "a.csv.gz", gzip.compress(rows.encode()))):
        path.write_bytes(content)
        orders = list(orders_in(path))
        assert [order.customer for order in orders] == ["17850", "17850", ""]
        expected = {"event": 1, "InvoiceNo": "1", "Description": "two\nlines", "CustomerID": "17850"}
        assert json.loads(orders[1].value) == expected
        assert 3 <= count_orders_in(path) <= 4
        assert len(list(orders_in(path, count_max=2))) == 2


@pytest.mark.parametrize(
    "content", [b"", b"a,b\n1,2\n", b"\xff\xfe\n", gzip.compress(b"CustomerID\n" + b"1\n" * 9999, mtime=0)[:-20], b"not gzip"]
)
def test_an_invalid_orders_file_is_a_usage_error(run: Run, tmp_path: Path, content: bytes) -> None:
    """`demo --events` refuses an unreadable orders file with a usage error that names the file."""
    path = tmp_path / ("events.csv.gz" if content[:2] == b"\x1f\x8b" or content == b"not gzip" else "events.csv")
    path.write_bytes(content)
    with pytest.raises(OrdersError, match=r"events\.csv"):
        count_orders_in(path)
    result = run("demo", "--events", path)
    assert result.exit_code == 2 and "events.csv" in result.output.replace("\n", "")


def test_acknowledged_orders_are_read_back_and_a_missing_one_is_detected(
    mock_cluster: str, ledger: Ledger, tmp_path: Path
) -> None:
    """The demo reads back every acknowledged order, and counts an acknowledged record that is missing as lost."""
    Producer({"bootstrap.servers": mock_cluster}).list_topics("stream", timeout=20)  # creates it
    stream = OrderStream(mock_cluster, "stream", lambda: made_up_orders(600), ledger, partitions=4, pace=1e6)
    stream.start()
    assert stream.join(20)
    assert (stream.sent, stream.acknowledged, stream.failed) == (600, 600, 0)
    assert all(wait.longest_s > 0 and wait.outstanding == 0 for wait in stream.waits)
    read_back(mock_cluster, "stream", ledger, partitions=4)
    records = tally(read_history(tmp_path / "history"))
    assert records.verdict.is_clean and (records.read, records.unverified) == (600, 0)
    ledger.sent(ledger.new_process(), 0.0, 0.1, [Sent(Send("stream-0", "never sent"), Outcome.OK)])
    assert tally(read_history(tmp_path / "history")).lost == 1


def test_an_error_in_the_sending_thread_is_raised_by_join(mock_cluster: str, ledger: Ledger, tmp_path: Path) -> None:
    """An exception in the thread that sends the orders is raised again by `OrderStream.join`."""

    def broken() -> object:
        yield order(0)
        raise OSError("the file ended")

    stream = OrderStream(mock_cluster, "broken", broken, ledger, partitions=4, pace=1e6)  # type: ignore[arg-type]
    stream.start()
    with pytest.raises(OSError, match="the file ended"):
        stream.join(10)
