"""A command runner that waits for metadata to propagate, because consecutive commands may reach different nodes."""

from contextlib import suppress

from click.testing import Result

from tests.cli.conftest import Run
from tests.cluster.barriers import wait_for_metadata


def in_step(run: Run, servers: str, *, is_kafka: bool = False) -> Run:
    """Wrap `run` so that each command returns only when all nodes have its metadata changes, unless a node is down."""

    def call(*words: object, text: str | bytes | None = None) -> Result:
        result = run(*words, text=text)
        with suppress(ConnectionRefusedError):
            wait_for_metadata(servers, is_kafka=is_kafka)
        return result

    return call
