from collections.abc import Iterator

import pytest

from quorumlog.testing import Cluster


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """An in-memory cluster of three nodes with the topic `orders`, which node 1 leads."""
    with Cluster() as running:
        running.move(running.create_topic("orders"), to=[1, 2, 3])
        yield running
