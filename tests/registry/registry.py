"""An in-memory schema registry for tests, which handles requests and replays their records without a node."""

import json
from typing import Any
from urllib.parse import parse_qs

from quorumlog.registry.api import find_route
from quorumlog.registry.call import RegistryCall
from quorumlog.registry.errors import RegistryError
from quorumlog.registry.records import Record
from quorumlog.registry.requests.settings import resolve_alias
from quorumlog.registry.state import RegistryState


class Registry:
    """An in-memory schema registry, with the records that it has written in `log`."""

    def __init__(self, *records: Record) -> None:
        self.state = RegistryState()
        self.log: list[Record] = []
        self.replay(*records)

    def replay(self, *records: Record) -> None:
        for key, value in records:
            self.state = self.state.replay(key, value)
            self.log.append((key, value))

    def ask(self, method: str, target: str, body: object = None, *, takes_all: bool = False) -> Any:
        """Handle a REST request, and return the response body or the numeric error code."""
        path, _, query = target.partition("?")
        data = b"" if body is None else json.dumps(body).encode()
        try:
            route, call = find_route(method, path, RegistryCall(query=parse_qs(query), body=data, takes_all=takes_all))
            call = resolve_alias(self.state, route.path, call)
            decision = route.decide(self.state, call)
        except RegistryError as error:
            return int(error.code)
        assert route.writes or not decision.records, "only these need the permission to write"
        self.replay(*decision.records)
        return decision.body

    def register(self, subject: str, schema: object, **more: object) -> Any:
        """Register the schema under the subject, and return its id or the numeric error code."""
        answer = self.ask("POST", f"/subjects/{subject}/versions", requested(schema, **more))
        return answer["id"] if isinstance(answer, dict) else answer


def requested(schema: object, **more: object) -> dict[str, object]:
    return {"schema": json.dumps(schema), **more}


def record(*fields: dict[str, object], name: str = "Order", **more: object) -> dict[str, object]:
    return {"type": "record", "name": name, "fields": list(fields), **more}


def field(name: str, kind: object = "string", **more: object) -> dict[str, object]:
    return {"name": name, "type": kind, **more}
