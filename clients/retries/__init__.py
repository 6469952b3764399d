"""Retries with backoff, and a dead-letter topic, for any consumer group.

    from quorumlog.clients import retries

    billing = retries.Handler("billing", delays=["10s", "1m", "10m"])

Change here: what happens to a record that cannot be handled.
"""

from quorumlog.clients.retries.handler import Handler
from quorumlog.clients.retries.names import RetriesError
from quorumlog.clients.retries.records import GiveUp, Record

__all__ = ["GiveUp", "Handler", "Record", "RetriesError"]
