"""Runs a batch in a transaction of Django, and detects writes of Django that bypass the consumer's transaction.

Django is imported only if the service has imported it.
"""

import re
import sys
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import ExitStack, asynccontextmanager, contextmanager
from contextvars import ContextVar
from typing import Any

from quorumlog.clients.once.errors import OnceError

WRITE = re.compile(r"\s*(INSERT|UPDATE|DELETE|REPLACE|MERGE)\b", re.IGNORECASE)
# With asyncio, other tasks use the same connections as the handler.
_is_guarded = ContextVar("is_guarded", default=False)


def is_django(target: object) -> bool:
    """Return whether `target` is `django.db.connection`, or one of `django.db.connections`."""
    return hasattr(target, "vendor") and hasattr(target, "alias")


@contextmanager
def atomic(alias: str) -> Iterator[Any]:
    """Run the block in a transaction of this thread's connection to a database of Django, and provide that connection."""
    from django.db import connections, transaction

    connection = connections[alias]
    if not connection.settings_dict["AUTOCOMMIT"]:
        raise OnceError(f"Django would not commit the consumer's transactions: remove AUTOCOMMIT from its database {alias!r}")
    try:
        with transaction.atomic(using=alias, durable=True):
            yield connection
    except Exception:
        if not connection.in_atomic_block:
            connection.close_if_unusable_or_obsolete()  # Django itself does this only between HTTP requests
        raise


class WriteGuard:
    """Refuses a handler's writes with Django outside the consumer's transaction. Without `refuses`, it does nothing."""

    def __init__(self, *, refuses: bool) -> None:
        self._refuses = refuses

    @contextmanager
    def watching(self, target: object) -> Iterator[None]:
        """Check each write that Django attempts in the block, unless it uses the connection `target`."""
        with self._activated(), self._watch_connections(target):
            yield

    @asynccontextmanager
    async def watching_async(self) -> AsyncIterator[None]:
        """Check each write that the block attempts with Django, whose queries run on another thread."""
        watches = ExitStack()
        if _is_configured():
            from asgiref.sync import sync_to_async

            watches = await sync_to_async(self._watch_connections)(None)
        with self._activated(), watches:
            yield

    @contextmanager
    def _activated(self) -> Iterator[None]:
        token = _is_guarded.set(self._refuses)
        try:
            yield
        finally:
            _is_guarded.reset(token)

    def _watch_connections(self, target: object) -> ExitStack:
        """Check the statements of this thread's connections, except `target`, until the returned stack is closed."""
        watches = ExitStack()
        if _is_configured():
            from django.db import connections

            for connection in connections.all():
                if connection is not target:
                    watches.enter_context(connection.execute_wrapper(_check_statement))
        return watches


def _is_configured() -> bool:
    return "django.db" in sys.modules and sys.modules["django.conf"].settings.configured


def _check_statement(
    execute: Callable[..., object], sql: object, values: object, many: bool, context: Mapping[str, Any]
) -> object:
    if _is_guarded.get() and WRITE.match(str(sql)):
        alias = context["connection"].alias
        raise OnceError(
            f"the function writes to Django's database {alias!r} outside the consumer's transaction, so a retry would write "
            f"twice; pass django.db.connections[{alias!r}] to once.Consumer as its database, or refuse_other_writes=False if a "
            "repetition is harmless"
        )
    return execute(sql, values, many, context)
