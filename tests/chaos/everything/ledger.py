"""A record of the events that a topic's clients sent and read in both clusters, with checks for anomalies."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from quorumlog.checker.history import Outcome
from quorumlog.wire.wording import join_limited

from .plan import Feature, Topic


@dataclass(frozen=True, slots=True)
class Event:
    """An event that the workload sends, with an id that increases within its topic.

    A delayed event (a timer) has a due time and a unique key.
    """

    id: int
    key: str
    due_ms: int | None = None


@dataclass(frozen=True, slots=True)
class SeenEvent:
    """An event that a consumer has read. `at_ms` is the record's timestamp, or the time of reading if that is earlier."""

    id: int
    at_ms: int = 0


@dataclass
class Ledger:
    """The events sent to one topic with their outcomes, and the events that each group has read.

    One writer adds to `sent`, and each group to its own list. Stop the writer before running the checks.
    """

    topic: Topic
    sent: dict[Event, Outcome] = field(default_factory=dict)
    groups: dict[Feature, list[SeenEvent]] = field(default_factory=dict)

    @property
    def acknowledged(self) -> list[Event]:
        return [event for event, outcome in self.sent.items() if outcome is Outcome.OK]

    def check(self, log: Sequence[SeenEvent], *, due_by_ms: float) -> list[str]:
        """Return a message for each kind of anomaly in a full read of the topic, such as lost or duplicated events.

        Timers that are due after `due_by_ms` may be missing.
        """
        doubled = [event_id for event_id, count in Counter(event.id for event in log).items() if count > 1]
        return self._sentences("the log", self._anomalies(log, due_by_ms) | {"doubled": doubled})

    def check_groups(self, *, due_by_ms: float) -> list[str]:
        """Return a message for each kind of anomaly in what the groups have read.

        Any group may get a record twice, and a share group may get records in any order.
        """
        wrong = []
        for kind, seen in self.groups.items():
            reordered = self._reordered(seen) if kind is Feature.CONSUMER_GROUPS else []
            wrong += self._sentences(kind, self._anomalies(seen, due_by_ms) | {"out of order": reordered})
        return wrong

    def _anomalies(self, seen: Sequence[SeenEvent], due_by_ms: float) -> dict[str, list[int]]:
        ids = {one.id for one in seen}
        due = {event.id: event.due_ms or 0 for event in self.sent}
        return {
            "lost": [event.id for event in self._missing(ids) if due[event.id] <= due_by_ms],
            "early": [one.id for one in seen if one.at_ms < due.get(one.id, 0)],
            "aborted": [event.id for event, outcome in self.sent.items() if outcome is Outcome.FAIL and event.id in ids],
            "never sent": sorted(ids - due.keys()),
        }

    def _missing(self, ids: set[int]) -> list[Event]:
        """Return the acknowledged events that are not in `ids`, except those that compaction may have replaced."""
        last = {event.key: event.id for event in self.sent if event.id in ids} if Feature.COMPACTION in self.topic else {}
        return [event for event in self.acknowledged if event.id not in ids and event.id > last.get(event.key, -1)]

    def _reordered(self, seen: Sequence[SeenEvent]) -> list[int]:
        """Return the ids of the events that were first delivered after a later event with the same key."""
        keys = {event.id: event.key for event in self.acknowledged}
        last: dict[str, int] = {}
        late = []
        for event_id in dict.fromkeys(one.id for one in seen if one.id in keys):
            if event_id < last.get(keys[event_id], -1):
                late.append(event_id)
            last[keys[event_id]] = event_id
        return late

    def _sentences(self, reader: str, anomalies: Mapping[str, Sequence[int]]) -> list[str]:
        return [
            f"{self.topic.name}, {reader}: {kind}: {join_limited([*map(str, ids)])}" for kind, ids in anomalies.items() if ids
        ]
