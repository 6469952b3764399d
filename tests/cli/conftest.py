"""Fixtures for the command-line tests: an in-process command runner, and librdkafka's mock cluster."""

from collections.abc import Callable, Iterator

import pytest
from click.testing import CliRunner, Result
from confluent_kafka import Producer

from quorumlog.cli.main import quorumlog

pytest.register_assert_rewrite("tests.cli.portable_scenarios")

Run = Callable[..., Result]


@pytest.fixture
def run() -> Run:
    """A function that runs `quorumlog` in this process with the given arguments and optional standard input."""

    def call(*words: object, text: str | bytes | None = None) -> Result:
        return CliRunner().invoke(quorumlog, [str(word) for word in words], input=text, prog_name="quorumlog")

    return call


@pytest.fixture(scope="module")
def mock_cluster() -> Iterator[str]:
    """The bootstrap servers of three librdkafka mock brokers, which support produce, fetch and offset lookups."""
    owner = Producer({"test.mock.num.brokers": 3, "log_level": 2})
    brokers = owner.list_topics(timeout=10).brokers.values()
    yield ",".join(f"{broker.host}:{broker.port}" for broker in brokers)
    owner.flush(5)
