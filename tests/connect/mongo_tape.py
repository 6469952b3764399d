"""Records and replays a capture's MongoDB commands and replies, so that tests can run without MongoDB.

A line of a tape is a database, a command and its reply, in Extended JSON. Errors of the server are replies, too.
"""

import json
from collections import defaultdict, deque
from pathlib import Path
from typing import Any

import bson
from bson import json_util
from bson.raw_bson import RawBSONDocument
from pymongo.database import Database
from pymongo.errors import OperationFailure

OPTIONS = json_util.CANONICAL_JSON_OPTIONS.with_options(tz_aware=True)
SEND: Any = Database.command


def text_of(*values: object) -> str:
    return json_util.dumps(values, json_options=OPTIONS, separators=(",", ":"))


def decoded(fields: dict[str, Any]) -> Any:
    return fields if "$ref" in fields else json_util.object_hook(fields, OPTIONS)


class Tape:
    """A recording of MongoDB commands and replies. `record` and `replay` replace the driver's `Database.command`."""

    def __init__(self, path: Path | None = None) -> None:
        self.lines = path.read_text().splitlines() if path else []
        self._replies = defaultdict[str, deque[Any]](deque)
        for database, command, reply in (json.loads(line, object_hook=decoded) for line in self.lines):
            self._replies[text_of(database, command)].append(reply)

    def record(self, database: Database[Any], command: object, **options: Any) -> Any:
        reply = SEND(database, command, check=False, **options)
        self.lines.append(text_of(database.name, command, {name: reply[name] for name in reply if name != "$clusterTime"}))
        return checked(reply)

    def replay(self, database: Database[Any], command: object, **options: Any) -> Any:
        replies = self._replies[text_of(database.name, command)]
        assert replies, f"the tape has no reply to {command}: record it again"
        return checked(RawBSONDocument(bson.encode(replies.popleft()), options["codec_options"]))


def checked(reply: Any) -> Any:
    if not reply["ok"]:
        raise OperationFailure(reply["errmsg"], reply["code"], reply)
    return reply
