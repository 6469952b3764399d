"""Runs one set of client settings on one cluster: a producer writes a backlog, and a consumer reads it and idles."""

import time
from collections import Counter, defaultdict
from dataclasses import dataclass

from quorumlog.wire.codes import ApiKey
from quorumlog.wire.fetch import decode_fetch
from quorumlog.wire.headers import read_request_header
from tests.clients.relay import INT32, Relay
from tests.clients.stage import WAIT_S, ClientScenario
from tests.cluster.libraries import Message
from tests.support.waiting import wait_until

from .drawing import Tuning

IDLE_S = 2.0
RECORDS_FROM_BYTES = 2_000  # a response without records is smaller
DELAYED, IDLE = "fetches that got records only after their whole wait", "fetches of the idle consumer"


@dataclass(frozen=True, slots=True)
class Observation:
    """The results and request counts of one client run on one cluster.

    `results` must be equal on quorumlog and Kafka. `counts` also depend on timing.
    """

    results: dict[str, object]
    counts: Counter[str]


class CountingRelay(Relay):
    """A relay that counts each client's requests by API, and the fetches that got records only after their maximum wait."""

    def __init__(self, bootstrap_servers: str) -> None:
        super().__init__(bootstrap_servers)
        self.counts: dict[str, Counter[str]] = defaultdict(Counter)
        self._fetches: dict[tuple[object, int], tuple[str, float]] = {}  # the client id, and the end of the wait

    def on_request(self, connection: object, frame: bytes) -> bytes:
        header, body = read_request_header(frame)
        self.counts[header.client_id][ApiKey(header.api_key).name] += 1
        if header.api_key == ApiKey.FETCH:
            wait_s = decode_fetch(header.api_version, frame, body).max_wait_ms / 1000
            self._fetches[connection, header.correlation_id] = header.client_id, time.monotonic() + wait_s
        return frame

    def on_response(self, connection: object, frame: bytes) -> bytes:
        [correlation_id] = INT32.unpack_from(frame)
        if fetch := self._fetches.pop((connection, correlation_id), None):
            client_id, wait_end = fetch
            if len(frame) >= RECORDS_FROM_BYTES and time.monotonic() >= wait_end:
                self.counts[client_id][DELAYED] += 1
        return super().on_response(connection, frame)


def observe(tuning: Tuning, stage: ClientScenario, relay: CountingRelay) -> Observation:
    """Produce and consume with the tuning's settings, and return the results and request counts.

    Raises AssertionError if the consumer does not get exactly what was sent.
    """
    client = stage.client
    name = stage.name("tuned")
    topic = stage.topic(tuning.partitions, retention_ms="-1", compression_type=tuning.topic_codec)
    reference = stage.reference()

    def committed_count() -> int:
        return sum(reference.ends(topic, partition)[1] for partition in range(tuning.partitions))

    # With acks=0, records that arrive before their leader is ready would be lost.
    first = [Message(b"first", timestamp_ms=1, partition=partition) for partition in range(tuning.partitions)]
    reference.produce(topic, first)
    messages = tuning.messages()
    sent = first + messages
    acknowledged = client.produce(topic, messages, settings=tuning.producer | {"client.id": name})
    wait_until(lambda: committed_count() >= len(sent), "all records are committed", timeout_s=WAIT_S)

    member = client.tail(name, topic, relay.address, committed=tuning.read_committed, settings=tuning.consumer)
    wait_until(lambda: member.errors or len(member.records) >= len(sent), "all records are read", timeout_s=WAIT_S)
    counts = relay.counts[name].copy()
    time.sleep(IDLE_S)
    counts[IDLE] = relay.counts[name]["FETCH"] - counts["FETCH"]
    client.call("leave", member=name)

    assert not member.errors, member.errors
    received = [message for _, message in member.records]
    assert _by_partition(received) == _by_partition(sent), "the consumer got other records, or another order"
    results = {
        "acknowledged offsets": acknowledged,
        "consumed offsets": sorted(member.places),
        "committed offsets": stage.committed_offsets(name, topic),
        "stored codecs": set(stage.stored_codecs(topic)[1:]),
    }
    stage.peer.admin.delete_topics([topic])[topic].result(60)
    return Observation(results, counts)


def _by_partition(messages: list[Message]) -> list[Message]:
    return sorted(messages, key=lambda message: message.partition)
