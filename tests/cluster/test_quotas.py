"""Tests that a node throttles a client that exceeds its quota, without slowing other clients."""

import json
import threading
import time

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from quorumlog.cli.main import quorumlog
from quorumlog.security.quotas import BURST_S
from quorumlog.testing import Cluster
from tests.cluster.raw import bugs_in

pytestmark = pytest.mark.slow

RECORD, SECONDS = bytes(1_000), 5.0
BATCH_RECORDS = 10
LIMIT = 50_000  # bytes per second


class Sender(threading.Thread):
    """A thread that produces at a steady pace for a few seconds, and records the delivery latencies."""

    def __init__(self, bootstrap_servers: str, client_id: str, pause_s: float) -> None:
        super().__init__()
        self.latencies_s: list[float] = []
        small_requests = {"linger.ms": 0, "batch.num.messages": BATCH_RECORDS, "max.in.flight": 1}
        self._producer = Producer({"bootstrap.servers": bootstrap_servers, "client.id": client_id, **small_requests})
        self._pause_s = pause_s

    def run(self) -> None:
        end = time.monotonic() + SECONDS
        while time.monotonic() < end:
            self._producer.produce("shared", RECORD, on_delivery=self._on_delivery)
            self._producer.poll(self._pause_s)
        self._producer.purge()
        self._producer.close()  # the callbacks of purged records would keep it alive

    def _on_delivery(self, error: object, message: object) -> None:
        if error is None:
            self.latencies_s.append(message.latency())  # type: ignore[attr-defined]


def test_a_noisy_client_is_slowed_down_and_a_quiet_one_is_not() -> None:
    """A producer that tries ten times its quota is throttled, while another producer of the partition stays fast."""
    with Cluster(nodes=1) as cluster:
        at = ("--bootstrap-server", cluster.bootstrap_servers)
        for command in (
            ("topics", "create", "shared"),
            ("quotas", "alter", "--client-id", "noisy", f"producer_byte_rate={LIMIT}"),
        ):
            result = CliRunner().invoke(quorumlog, [*command, *at])
            assert result.exit_code == 0, result.output
        listed = json.loads(CliRunner().invoke(quorumlog, ["quotas", "list", "--output", "json", *at]).output)
        assert [(row["client-id"], row["quota"], row["value"]) for row in listed] == [("noisy", "producer_byte_rate", LIMIT)]
        noisy, quiet = Sender(cluster.bootstrap_servers, "noisy", 0.002), Sender(cluster.bootstrap_servers, "quiet", 0.02)
        started = time.monotonic()
        for sender in (noisy, quiet):
            sender.start()
        for sender in (noisy, quiet):
            sender.join()
        # The reserve may come at once, then the rate applies, and the last request may exceed that.
        allowed = (BURST_S + time.monotonic() - started) * LIMIT + BATCH_RECORDS * len(RECORD)
        assert 5 * LIMIT < len(noisy.latencies_s) * len(RECORD) < allowed
        assert len(quiet.latencies_s) > 100
        assert sorted(quiet.latencies_s)[len(quiet.latencies_s) // 2] < 0.5
        assert not bugs_in(cluster)
