"""Writes administrative requests, and their results, to the audit log."""

from collections.abc import Awaitable
from dataclasses import replace
from typing import Any

from ..features.audit.log import Audit
from .api import AnyApi, Call
from .services import Services


def audited(table: dict[int, AnyApi], audit: Audit) -> dict[int, AnyApi]:
    """Return a copy of the API table in which the handlers of administrative changes also write to the audit log."""
    return {key: _audited(api, audit) if api.audited and audit.is_on else api for key, api in table.items()}


def _audited(api: AnyApi, audit: Audit) -> AnyApi:
    """Return the API with a handler that writes each change and its result to the audit log."""
    is_change = api.audited if callable(api.audited) else None

    def write(call: Call[Any], body: Any) -> None:
        audit.changed(call.client, call.client_id, api.name, call.message, body, is_frequent=is_change is not None)

    async def written_later(call: Call[Any], result: Awaitable[Any]) -> Any:
        body = None
        try:
            body = await result
        finally:  # also if the client goes away: the change may have happened
            write(call, body)
        return body

    def handle(services: Services, call: Call[Any]) -> Any:
        result = api.handle(services, call)
        if is_change is not None and not is_change(call.message):
            return result
        if isinstance(result, Awaitable):
            return written_later(call, result)
        write(call, result)
        return result

    return replace(api, handle=handle)
