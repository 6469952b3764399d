"""Processes each record once: its effect and the offset are stored in the same transaction of a database.

`Consumer` and `AsyncConsumer` are the entry points for services. `is_first` serves consumers of other kinds.

Change here: how a partition gets its owner; which databases can store offsets.
"""

from typing import TYPE_CHECKING

from quorumlog.clients.once.consumer import Consumer
from quorumlog.clients.once.errors import Fenced, GapError, OnceError
from quorumlog.clients.once.event_ids import forget, is_first
from quorumlog.clients.once.tables import create_statements, create_tables, move_to, offsets_of

if TYPE_CHECKING:
    from quorumlog.clients.once.async_consumer import AsyncConsumer

__all__ = [
    "AsyncConsumer",
    "Consumer",
    "Fenced",
    "GapError",
    "OnceError",
    "create_statements",
    "create_tables",
    "forget",
    "is_first",
    "move_to",
    "offsets_of",
]


def __getattr__(name: str) -> object:
    """aiokafka is imported only for asyncio services."""
    if name == "AsyncConsumer":
        from quorumlog.clients.once.async_consumer import AsyncConsumer

        return AsyncConsumer
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
