"""PerformAction, the one API that quorumlog adds to Kafka's protocol, and the table of its actions.

An action makes a node do something for which Kafka has no request. What only describes is a report (`reports.py`).

    request     action (string), argument (bytes, JSON)
    response    error code, error message, result (bytes, JSON)

A later version may add actions and fields, and removes none. An unknown action gets UNSUPPORTED_VERSION.
"""

from dataclasses import dataclass
from typing import Any, NamedTuple
from uuid import UUID

import msgspec

from .flushes import FlushState
from .pairs import Standby
from .reports import TransactionCut

API_NAME = "perform_action"
API_KEY = 17_000  # Kafka counts from 0, Confluent from 10,000, and Redpanda from 15,000
# Version 0 of the request and the response, as in wire/messages.txt.
STRUCTS: dict[str, list[Any]] = {
    "request": ["PerformActionRequest", True, [["action", "string", {}], ["argument", "bytes", {}]]],
    "response": [
        "PerformActionResponse",
        True,
        [["error_code", "error_code", {}], ["error_message", "string", {"nullable": True}], ["result", "bytes", {}]],
    ],
}


class Action[Argument, Result](NamedTuple):
    """The name of an action, and the types of its argument and its result."""

    name: str
    argument_type: Any
    result_type: Any
    is_audited: bool = True

    def request(self, argument: Argument) -> dict[str, Any]:
        """Return the body of a request for this action."""
        return {"action": self.name, "argument": msgspec.json.encode(argument)}

    def argument_in(self, data: bytes) -> Argument:
        """Parse the argument of a request. Raises ValueError."""
        return msgspec.json.decode(data, type=self.argument_type)  # type: ignore[no-any-return]  # the field is Any

    def result_in(self, data: bytes) -> Result:
        """Parse the result of a response. Raises ValueError."""
        return msgspec.json.decode(data, type=self.result_type)  # type: ignore[no-any-return]  # the field is Any


@dataclass(frozen=True, slots=True)
class TopicEnds:
    """A topic, the topic that it is to continue, and the offset up to which they agree in each partition."""

    topic_id: UUID
    source_id: UUID
    ends: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class TopicSize:
    """A topic, and a number of partitions."""

    topic_id: UUID
    partitions: int


@dataclass(frozen=True, slots=True)
class IdleGroup:
    """A group without members. `idle_since_ms` is the Unix time of its last commit, or of its last member's leave if later."""

    group: str
    idle_since_ms: int


@dataclass(frozen=True, slots=True)
class IdleGroups:
    """The idle groups in one node's `shards`, which are among the `shard_count` partitions of `__consumer_offsets`."""

    shard_count: int
    shards: list[int]
    groups: list[IdleGroup]


IDLE_MS_MIN = 1_000  # a later commit then has a later time

TAKE_CUT = Action[None, TransactionCut]("take-cut", None, TransactionCut, is_audited=False)
FLUSH_TO_BUCKET = Action[UUID, FlushState | None]("flush", UUID, FlushState | None, is_audited=False)
"""A new id begins a flush of the node, and the same id continues it. The result is None without a bucket."""
ANNOUNCE_STANDBY = Action[Standby, None]("announce-standby", Standby, None)
UNPAIR = Action[str, None]("unpair", str, None)
"""The argument is the name of the standby's mirror."""
TRUNCATE_TOPIC = Action[TopicEnds, None]("truncate-topic", TopicEnds, None)
REPLACE_TOPIC = Action[TopicSize, None]("replace-topic", TopicSize, None)
LIST_IDLE_GROUPS = Action[int, IdleGroups]("list-idle-groups", int, IdleGroups, is_audited=False)
"""The argument is the least time in ms for which the groups have been idle."""
DELETE_IDLE_GROUPS = Action[list[IdleGroup], dict[str, int]]("delete-idle-groups", list[IdleGroup], dict[str, int])
"""The result has an error code for each group: NON_EMPTY_GROUP if it was used after its `idle_since_ms`."""

ACTIONS: tuple[Action[Any, Any], ...] = (
    TAKE_CUT,
    FLUSH_TO_BUCKET,
    ANNOUNCE_STANDBY,
    UNPAIR,
    TRUNCATE_TOPIC,
    REPLACE_TOPIC,
    LIST_IDLE_GROUPS,
    DELETE_IDLE_GROUPS,
)
