"""Fixtures that give each test its own topic in the `cluster` of its module."""

from collections.abc import Iterator

import pytest

from quorumlog.local.controls import Controls
from tests.cluster.raw import RawConnection, create, fetch, to_leader
from tests.support.waiting import wait_until


@pytest.fixture
def topic(cluster: Controls, request: pytest.FixtureRequest) -> str:
    """The name of a new single-partition topic for this test."""
    name = "".join(letter if letter.isalnum() else "-" for letter in request.node.name)
    create(cluster, name)
    return name


@pytest.fixture
def leader(cluster: Controls, topic: str) -> Iterator[RawConnection]:
    with to_leader(cluster, topic) as connection:
        yield connection


def wait_committed(node: RawConnection, topic: str, offset: int) -> None:
    wait_until(lambda: fetch(node, topic, 0).high_watermark >= offset)
