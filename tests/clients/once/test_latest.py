"""Tests that `start="latest"` skips the records present at the first start, but none in partitions added later."""

import asyncio

import pytest
from sqlalchemy import create_engine
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.pool import NullPool

from quorumlog.admin import Admin
from quorumlog.clients import once
from quorumlog.testing import Cluster
from tests.mirror.operating import write


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as cluster:
        yield cluster


def consume(servers, topic, path, is_done):
    values, engine = [], create_engine(f"sqlite:///{path}", poolclass=NullPool)
    with once.Consumer(topic, [topic], engine, {"bootstrap.servers": servers}, start="latest") as consumer:
        while not is_done():
            consumer.step(lambda _, records: values.extend(one.value() for one in records), 0.05)
    return values


def consume_async(servers, topic, path, is_done):
    values, engine = [], create_async_engine(f"sqlite+aiosqlite:///{path}", poolclass=NullPool)

    async def handle(_, records):
        values.extend(one.value for one in records)

    async def main():
        async with once.AsyncConsumer(topic, [topic], engine, {"bootstrap_servers": servers}, start="latest") as consumer:
            while not await asyncio.to_thread(is_done):
                await consumer.step(handle, 0.05)

    asyncio.run(main())
    return values


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("read", [consume, consume_async])
def test_an_added_partition_is_read_from_its_start(cluster, tmp_path, read):
    topic, path = cluster.create_topic(read.__name__, partitions=2), tmp_path / "shop.db"

    def has_offsets(*offsets):
        with create_engine(f"sqlite:///{path}", poolclass=NullPool).begin() as connection:
            return once.offsets_of(connection, topic) == {(topic, number): offset for number, offset in enumerate(offsets)}

    for number in range(2):
        write(cluster, topic, "old", partition=number)
    assert read(cluster.bootstrap_servers, topic, path, lambda: has_offsets(1, 1)) == []
    with Admin(cluster.bootstrap_servers) as admin:
        admin.topics.add_partitions(topic, 3)
    write(cluster, topic, "new", partition=2)
    assert read(cluster.bootstrap_servers, topic, path, lambda: has_offsets(1, 1, 1)) == [b"new"]
