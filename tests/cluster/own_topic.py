"""Fixtures for a test that has a topic of its own in its file's `cluster`."""

from collections.abc import Iterator

import pytest

from quorumlog.local.controls import Controls
from tests.cluster.raw import RawConnection, create, fetch, to_leader
from tests.support.waiting import wait_until


@pytest.fixture
def topic(cluster: Controls, request: pytest.FixtureRequest) -> str:
    """A topic of one partition, of the test's own."""
    name = "".join(letter if letter.isalnum() else "-" for letter in request.node.name)
    create(cluster, name)
    return name


@pytest.fixture
def leader(cluster: Controls, topic: str) -> Iterator[RawConnection]:
    with to_leader(cluster, topic) as connection:
        yield connection


def wait_committed(node: RawConnection, topic: str, offset: int) -> None:
    wait_until(lambda: fetch(node, topic, 0).high_watermark >= offset)
