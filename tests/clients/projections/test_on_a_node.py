"""Tests of exactly-once consumers, views and projections against a node, including the manual's examples."""

import asyncio
import json
import re
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewPartitions
from sqlalchemy import Engine, create_engine

from quorumlog.clients.once import Consumer, GapError, move_to, offsets_of
from quorumlog.clients.projections import Projection, View, ViewError, topics, view
from quorumlog.testing import Cluster
from tests.support.events import create_topic
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(300)

DOCS = Path(__file__).resolve().parents[3] / "docs"
ORDERS = 20
DATABASE_URL = '"postgresql+psycopg://shop:secret@localhost/shop"'


class Until:
    """A stand-in for a stop event whose `is_set` calls the given condition, used to end the manual's examples."""

    def __init__(self, is_true: Callable[[], bool]) -> None:
        self.is_set = is_true


@pytest.fixture(scope="module")
def settings() -> Iterator[dict[str, Any]]:
    with Cluster(nodes=1) as cluster:
        bootstrap = cluster.bootstrap_servers
        create_topic(bootstrap, "orders", partitions=2, replicas=1, config={})
        create_topic(bootstrap, "customers", partitions=2, replicas=1, config={"cleanup.policy": "compact"})
        producer = Producer({"bootstrap.servers": bootstrap})
        for number in range(ORDERS):
            producer.produce("orders", json.dumps({"order": number, "total": 5}), key=f"c{number % 4}")
        producer.produce("customers", b'{"name": "Grace"}', key="c1")
        assert producer.flush(30) == 0
        yield {"bootstrap.servers": bootstrap}


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[Engine]:
    engine = create_engine(f"sqlite:///{tmp_path}/shop.db")
    with engine.begin() as connection:
        connection.exec_driver_sql('CREATE TABLE invoices ("order" integer, total integer)')
    yield engine
    engine.dispose()


def invoices(engine: Engine) -> int:
    with engine.begin() as connection:
        return int(connection.exec_driver_sql("SELECT count(*) FROM invoices").scalar_one())


def examples(page: str, settings: dict[str, Any], engine: Engine, replaced: dict[str, str]) -> list[str]:
    """Return the Python examples of a feature page and its reference page, adapted to the test's cluster and database."""
    pages = "".join((DOCS / folder / page).read_text() for folder in ("features", "reference"))
    blocks = re.findall(r"^```python\n(.*?)^```", pages, re.MULTILINE | re.DOTALL)
    url = str(engine.url)
    for old, new in {
        **replaced,
        f"create_async_engine({DATABASE_URL}": f'create_async_engine("{url.replace("sqlite:", "sqlite+aiosqlite:")}"',
        DATABASE_URL: f'"{url}"',
        "localhost:9092": settings["bootstrap.servers"],
    }.items():
        blocks = [block.replace(old, new) for block in blocks]
    return blocks


def test_the_manuals_examples_of_consumers_work(settings: dict[str, Any], engine: Engine) -> None:
    replaced = {"consumer.run(bill)": "consumer.run(bill, stop)", "consumer.run(bill_async)": "consumer.run(bill_async, stop)"}
    names: dict[str, Any] = {"stop": Until(lambda: invoices(engine) >= ORDERS)}
    consumer, with_asyncio, again, event = examples("once.md", settings, engine, replaced)
    exec(consumer, names)
    assert invoices(engine) == ORDERS
    names["stop"] = Until(lambda: invoices(engine) >= 2 * ORDERS)
    exec(with_asyncio, names)
    asyncio.run(names["main"]())
    assert invoices(engine) == 2 * ORDERS
    exec(again, names)
    with engine.begin() as connection:
        assert offsets_of(connection, "billing") == {("orders", 0): 0, ("orders", 1): 0}
    exec(event, names)
    exec(event, names)
    assert invoices(engine) == 1


def test_the_manuals_examples_of_projections_work(
    settings: dict[str, Any], engine: Engine, capsys: pytest.CaptureFixture[str]
) -> None:
    replaced = {"on_progress=bar)": "on_progress=bar, until_live=True)"}
    names: dict[str, Any] = {}
    first_view, projection, reading, own_writes, versions = examples("projections.md", settings, engine, replaced)
    exec(first_view, names)
    exec(own_writes, names)
    exec(projection, names)
    exec(reading, names)
    assert capsys.readouterr().out.splitlines() == ["Grace None 1", "Ada", str([(f"c{one}", 25) for one in range(4)])]

    corrected = Projection("totals", version=2, topics=["orders"], tables=[names["order_totals"]], fill=lambda *_: None)
    corrected.run(engine, settings, until_live=True)
    exec(reading, names)
    assert capsys.readouterr().out == "[]\n"
    exec(versions, names)


@pytest.mark.slow
def test_a_view_follows_its_topic(settings: dict[str, Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """In-memory and on-disk views stay correct through tombstones, aborted transactions, added partitions and reopening."""
    monkeypatch.setattr(view, "REFRESH_S", 0.2)
    topic, path = "prices", tmp_path / "prices.db"
    create_topic(settings["bootstrap.servers"], topic, partitions=1, replicas=1, config={"cleanup.policy": "compact"})
    writer = Writer(settings, topic)
    with View(topic, settings) as in_memory, View(topic, settings, path=path) as on_disk:
        for number in range(20):
            writer.write("tea", b"%d" % number)
        place = writer.write("coffee", b"5")
        place = writer.write("tea", None)
        for one in (in_memory, on_disk):
            one.wait_for(*place)
            assert dict(one) == {"coffee": b"5"}
            with pytest.raises(TimeoutError, match="prices-0: the view is at offset"):
                one.wait_for(0, 10**6, timeout_s=0.01)
        with pytest.raises(ViewError, match="only one view at a time"):
            View(topic, settings, path=path)
        writer.abort("coffee", b"6")
        admin = AdminClient(settings)  # must live until the answer is there
        admin.create_partitions([NewPartitions(topic, 2)])[topic].result(30)
        place = Writer(settings, topic).write("milk", b"1", partition=1)
        on_disk.wait_for(*place)
        in_memory.wait_for(*place)
    with pytest.raises(ViewError, match="is closed"):
        in_memory.get("coffee")

    writer.write("tea", b"7")
    with View(topic, settings, path=path) as on_disk:
        assert dict(on_disk) == {"coffee": b"5", "milk": b"1", "tea": b"7"}
    monkeypatch.setattr(topics, "now_ms", in_13_hours)  # tombstones may be gone
    monkeypatch.setattr(view, "now_ms", in_13_hours)
    with View(topic, settings, path=path) as on_disk:
        assert dict(on_disk) == {"coffee": b"5", "milk": b"1", "tea": b"7"}
    with pytest.raises(ViewError, match="raise memory_max_bytes"):
        View(topic, settings, memory_max_bytes=100)
    with pytest.raises(ViewError, match="Unknown topic"):
        View("nothing", settings)


def test_a_key_can_be_deleted_while_a_reader_iterates(settings: dict[str, Any]) -> None:
    create_topic(settings["bootstrap.servers"], "stock", partitions=1, replicas=1, config={"cleanup.policy": "compact"})
    writer = Writer(settings, "stock")
    writer.write("coffee", b"1")
    writer.write("tea", b"2")
    with View("stock", settings) as stock:
        items, values = iter(stock.items()), iter(stock.values())
        assert (next(items), next(values)) == (("coffee", b"1"), b"1")
        stock.wait_for(*writer.write("tea", None))
        assert [*items, *values] == []


def in_13_hours() -> int:
    return time.time_ns() // 10**6 + 13 * 3600 * 1000


class Writer:
    def __init__(self, settings: dict[str, Any], topic: str) -> None:
        self._settings, self._topic = settings, topic
        self._producer = Producer(settings)

    def write(self, key: str, value: bytes | None, partition: int = 0) -> tuple[int, int]:
        """Produce one record, and return its partition and offset."""
        places: list[Any] = []
        self._producer.produce(
            self._topic,
            value,
            key,
            partition,
            on_delivery=lambda _, message: places.append((message.partition(), message.offset())),
        )
        assert self._producer.flush(30) == 0
        [place] = places
        return place[0], place[1]

    def abort(self, key: str, value: bytes) -> None:
        producer = Producer({**self._settings, "transactional.id": "aborting"})
        producer.init_transactions(30)
        producer.begin_transaction()
        producer.produce(self._topic, value, key, 0)
        producer.flush(30)
        producer.abort_transaction(30)


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("assignor", ["range", "cooperative-sticky"])
def test_records_that_are_gone_are_an_error(settings: dict[str, Any], engine: Engine, assignor: str) -> None:
    """A stored offset outside the log raises GapError instead of skipping records; after `move_to` the consumer continues."""
    topic, seen = f"gone-{assignor}", list[object]()
    create_topic(settings["bootstrap.servers"], topic, partitions=2, replicas=1, config={})
    writer = Writer(settings, topic)
    for partition in (0, 1, 0, 1):
        writer.write("key", b"value", partition)
    with Consumer("careful", [topic], engine, {**settings, "partition.assignment.strategy": assignor}) as consumer:
        read_until(consumer, seen, 4)
        with engine.begin() as connection:
            assert offsets_of(connection, "careful") == {(topic, 0): 2, (topic, 1): 2}
            move_to(connection, "careful", topic, 0, 10**6)
        writer.write("key", b"value")
        with pytest.raises(GapError, match=f"{topic}-0"):
            read_until(consumer, seen, 10**6)
        with engine.begin() as connection:
            move_to(connection, "careful", topic, 0, 1)
        writer.write("key", b"value", partition=1)
        read_until(consumer, seen, 7)  # two records of partition 0, one of partition 1
        with engine.begin() as connection:
            assert offsets_of(connection, "careful") == {(topic, 0): 3, (topic, 1): 3}


def read_until(consumer: Consumer, seen: list[object], count: int) -> None:
    def has_read_enough() -> bool:
        consumer.step(lambda _, records: seen.extend(records), timeout_s=0.1)
        return len(seen) >= count

    wait_until(has_read_enough, lambda: f"{count} records, not {len(seen)}", pause_s=0)
