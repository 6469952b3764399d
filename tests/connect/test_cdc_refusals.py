"""Tests of a capture's error handling: permanent rejections end it, and transient problems clear on recovery."""

import random
import threading
from contextlib import closing
from types import SimpleNamespace

import pytest
from confluent_kafka.admin import AdminClient

from quorumlog.connect.cdc import change_capture
from quorumlog.connect.cdc.avro_format import AvroWriter, SchemaRegistrar
from quorumlog.connect.cdc.config import config_of, read_config
from quorumlog.connect.cdc.envelope import topics_of
from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.events import CapturedColumn, CapturedTable
from quorumlog.connect.cdc.kinds import plain
from quorumlog.connect.cdc.mongodb.documents import server_of
from quorumlog.connect.cdc.position import CapturePosition
from quorumlog.connect.cdc.publisher import BatchTooLarge, EventPublisher
from quorumlog.connect.errors import TransientDatabaseError
from quorumlog.testing import Cluster
from tests.connect.cdc_events import MemoryPublisher

SMALL = {"max.message.bytes": "131072"}


def config(name="shop", **settings):
    return config_of({"name": name, "tables": ["a.*"], "database": "unused", **settings})


@pytest.fixture(scope="module")
def settings():
    with Cluster(nodes=1) as cluster:
        yield {"bootstrap.servers": cluster.bootstrap_servers}


def publish(publisher, topic, sizes):
    rng = random.Random(1)
    with closing(publisher):
        publisher.start()
        for size in sizes:
            publisher.send(topic, b"key", rng.randbytes(size))
        publisher.commit(CapturePosition(1))


@pytest.mark.parametrize("wrong", [{"topic_settings": {"retention": "1"}}, {"replicas": 99}])
def test_a_topic_that_cannot_be_created_ends_the_capture(settings, wrong):
    with pytest.raises(CaptureError, match=r"refuses to create topic shop\.a\.b"):
        EventPublisher(settings, config(**wrong), topics=["shop.a.b"])


@pytest.mark.slow
def test_batches_fit_their_topic_and_a_large_record_ends_the_capture(settings):
    def publisher(**options):
        return EventPublisher(settings, config("sizes", **options), topics=["small"])

    publisher(topic_settings=SMALL).close()
    assert "small" not in AdminClient(settings).list_topics(timeout=30).topics
    publish(publisher(topic_settings=SMALL), "small", [2000] * 1000)
    publish(publisher(), "small", [2000] * 1000)  # the limit of a topic that exists
    with pytest.raises(CaptureError, match=r"it has 200003 bytes, so increase the topic's max\.message\.bytes"):
        publish(publisher(), "small", [10, 200_000, 10])
    with pytest.raises(BatchTooLarge, match="continues with 250000 bytes"):  # as if the limit was lowered after the start
        publish(EventPublisher(settings, config("sizes")), "small", [2000] * 1000)


def test_names_that_collide_are_refused():
    assert topics_of("shop", ["a.b c", "a.bc"]) == ["shop.a.b_c", "shop.a.bc"]
    with pytest.raises(CaptureError, match=r"a\.顧客 and a\.注文 would share the topic shop\.a\.__"):
        topics_of("shop", ["a.顧客", "a.注文"])
    table = CapturedTable(
        "a", "b", [CapturedColumn(name, plain("string", str), False) for name in ("unit price", "unit-price")], []
    )
    with pytest.raises(CaptureError, match=r"'unit price' and 'unit-price' of a\.b would share the Avro field unit_price"):
        AvroWriter(server_of("shop"), table, SchemaRegistrar("http://unused"))


def test_a_problem_is_over_when_the_stream_gets_past_it(monkeypatch):
    """A capture whose stream opens but fails three times reports the problem until the stream makes progress."""
    attempts, seen = [], []

    def stream(streaming):
        def advance(_timeout_s):
            if len(attempts) <= 3:
                raise TransientDatabaseError("broken")
            streaming.on_idle(2)
            return False

        attempts.append(streaming)
        return SimpleNamespace(advance=advance, confirm=lambda _lsn: None, close=lambda: None)

    source = SimpleNamespace(
        try_lock=lambda: True, tables=list, start=lambda *_: CapturePosition(1), log_end=lambda: 2, stream=stream
    )
    source.with_landmarks = lambda position: position
    source.is_key_at_most = source.keep_lock_alive = source.lag_bytes = source.close = lambda: None
    monkeypatch.setattr(change_capture, "open_source", lambda *_: source)
    monkeypatch.setattr(
        change_capture,
        "EventPublisher",
        lambda *_, **__: SimpleNamespace(start=MemoryPublisher().start, commit=id, close=list, check_topics=list, settings={}),
    )
    pauses = []
    stop = SimpleNamespace(is_set=threading.Event().is_set, wait=pauses.append)
    change_capture.Capture(config(), {}, stop, lambda progress: seen.append((len(attempts), progress.problem))).run(
        until_current=True
    )
    assert {problem for attempt, problem in seen if attempt in (2, 3)} == {"broken"}
    assert (seen[-1], pauses) == ((4, ""), [0.5, 1, 2])


def test_topic_settings_need_no_quotes(tmp_path) -> None:
    lines = [
        'name = "a"',
        'tables = ["a.b"]',
        'database = "mysql://"',
        "[topic_settings]",
        "retention.ms = -1",
        "preallocate = false",
    ]
    (path := tmp_path / "a.toml").write_text("\n".join(lines))
    assert read_config(path).topic_settings == {"retention.ms": "-1", "preallocate": "false"}
