"""Tests that the benchmark reports a system that is too slow in its table, instead of crashing.

That system is librdkafka's mock cluster with slow responses.
"""

import time
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from tools.bench.__main__ import main
from tools.bench.contestants import Contestant
from tools.bench.crew import BehindError
from tools.bench.figures import RECORDS_S, Figure
from tools.bench.load import many as clients
from tools.bench.run import WORKLOADS
from tools.bench.workloads import many


def impatient_producers(*arguments):
    """Run the benchmark's small-batch producers with a flush timeout of zero. Called in a client process."""
    clients.FLUSH_TIMEOUT_S = 0
    return clients.produce_small_batches(*arguments)


@pytest.mark.extended
@pytest.mark.slow
def test_many_ends_with_a_row_for_a_peer_that_does_not_keep_up(monkeypatch, tmp_path) -> None:
    mock = Producer({"test.mock.num.brokers": 1, "test.mock.broker.rtt": 300, "log_level": 3})
    (broker,) = mock.list_topics("slow", timeout=30).brokers.values()
    cluster = SimpleNamespace(bootstrap_servers=f"{broker.host}:{broker.port}", pids=list)
    peer = Contestant("kafka", "1", "", lambda: nullcontext(cluster), None)
    ours = [Figure("our case", "rate", RECORDS_S, 1)]
    monkeypatch.setitem(WORKLOADS, "many", lambda system, bench: many.measure(system, bench) if system is peer else ours)
    monkeypatch.setattr("tools.bench.contestants.kafka.contestant", lambda _: peer)
    monkeypatch.setattr("tools.bench.contestants.networks.offered", lambda: False)
    monkeypatch.setattr("tools.bench.report.KEPT", tmp_path)
    monkeypatch.setattr(many, "warm_up", lambda *_: [])
    monkeypatch.setattr(many, "new_topic", lambda _: "slow")
    monkeypatch.setattr(many, "PARTITIONS", 1)
    monkeypatch.setattr(many, "produce_small_batches", impatient_producers)
    done = CliRunner().invoke(main, ["many", "--quick", "--peer=kafka", "--size=seconds=0.1", "--size=producers=4"])
    assert done.exit_code == 0 and "Traceback" not in done.output, done.output
    (row,) = (line for line in done.output.splitlines() if "our case" in line)
    assert row.endswith("none: too slow for the offered rate: kafka")


def test_the_producers_of_a_process_share_one_timeout(monkeypatch) -> None:
    """The producers of a process share one flush timeout, so that they give up before the benchmark itself times out."""
    waited = []

    def flush(timeout_s):
        waited.append(timeout_s)
        return 1

    monkeypatch.setattr(clients, "Producer", lambda _: SimpleNamespace(list_topics=lambda *_, **__: None, flush=flush))
    monkeypatch.setattr(clients, "time", SimpleNamespace(monotonic=lambda: sum(waited), process_time=time.process_time))
    with pytest.raises(BehindError):
        clients.produce_small_batches(lambda: None, "", clients.SmallBatches("slow", 1, 25, 100, 0))
    assert sum(waited) < many.TIMEOUT_S
