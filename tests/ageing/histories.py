"""The bounded histories and caches of a node. Thousands of changes fill them, which would look like growth in a test."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from unittest.mock import patch

from quorumlog.raft.config import QuorumConfig

SHORT = {
    "quorumlog.metadata.events.RECORDS_KEPT_MAX": 100,
    "quorumlog.metadata.receipts.RECEIPTS_MAX": 50,
    "quorumlog.metadata.recent_changes.REMEMBERED_MAX": 500,
    "quorumlog.node.controller.attempts.REMEMBERED_MAX": 50,
    "quorumlog.node.controller.metadata_stream.RECENT_RECORDS_MAX": 100,
    "quorumlog.node.controller.quorum_events.QuorumConfig": partial(QuorumConfig, trailing_entries=10),
    "quorumlog.partitions.checks.verification.VERIFYING_MAX": 40,
    "quorumlog.security.authorizer.REMEMBERED_S": 1.0,
}


@contextmanager
def short_histories() -> Iterator[None]:
    """Lower the bounds, so that a warm-up reaches them. A history that exceeds its bound still grows."""
    with ExitStack() as stack:
        for name, value in SHORT.items():
            stack.enter_context(patch(name, value))
        yield
