"""Decides how each dead-letter record is replayed: its share group gets the original again, or a topic gets a copy."""

import re
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache
from itertools import islice
from typing import NamedTuple
from uuid import UUID

from quorumlog.admin.client import Admin
from quorumlog.admin.delays import is_delay_header
from quorumlog.admin.errors import AdminError, InvalidInput, if_offered, if_permitted
from quorumlog.admin.queue_creation import is_queue
from quorumlog.admin.records.headers import headers_of
from quorumlog.admin.records.letters import (
    ATTEMPTS,
    GROUP,
    OFFSET,
    PARTITION,
    REPLAYS,
    TIMESTAMP,
    TOPIC,
    Letter,
    PartitionOffset,
    is_cause,
)
from quorumlog.admin.records.lines import Header
from quorumlog.admin.shares import SHARE
from quorumlog.admin.subscriptions.identity import COPY_OF, Origins, copy_header, read_origins, webhook_id
from quorumlog.admin.subscriptions.stored import read_secrets, visible_subscriptions
from quorumlog.admin.wording import counted
from quorumlog.metadata.features.shares import FINISHED_RETENTION
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import Record

from .originals import existing

COUNT_MAX = 500  # dead-letter records in one transaction or request
NEAR_EXPIRY_MS = 24 * 3600 * 1000  # or half of the retention, if that is less
KEPT = {TOPIC, PARTITION, OFFSET, TIMESTAMP, GROUP}  # so that the handler receives the record as it was

Target = tuple[str, Sequence[Header]]


class Redelivery(NamedTuple):
    """Identifies one request to a partition's leader to deliver records to a share group again.

    The order of the fields sorts the earlier replays of a record first.
    """

    number: int
    group: str
    partition: TopicPartition


class Routes(NamedTuple):
    """Dead-letter records divided by how they are replayed: by redelivery of the original, or as a copy."""

    redeliveries: dict[Redelivery, dict[PartitionOffset, int]]  # the offset of each letter's original
    copies: list[Letter]


def to_group(letter: Letter) -> Target:
    """Return the topic and headers that replay a dead-letter record to its group alone: the group's first retry topic.

    Raises InvalidInput. A share group has no such topic: with this target, a `Router` chooses a redelivery for its records.
    """
    group = letter.causes.get(GROUP)
    source = letter.causes.get(TOPIC)
    if not group or not source or ATTEMPTS not in letter.causes or letter.is_of_share_group:
        raise InvalidInput(
            f"dead-letter record {letter.place[0]}:{letter.place[1]} is not from a group with retries of quorumlog.clients; "
            "replay it to its own topic (--to-source)"
        )
    kept = [(name, text.encode()) for name, text in letter.causes.items() if name in KEPT]
    return f"{group}.{source}.retry.1", [*_own_headers(letter), *kept]


def to_source(letter: Letter) -> Target:
    """Return the topic and headers that replay a dead-letter record to the topic from which it came. Raises InvalidInput."""
    source = letter.causes.get(TOPIC)
    if not source:
        raise InvalidInput(
            f"the headers of dead-letter record {letter.place[0]}:{letter.place[1]} do not say from which topic it is"
        )
    return source, _own_headers(letter)


def _own_headers(letter: Letter) -> list[Header]:
    """Return the record's headers without those that describe the cause of its failure."""
    headers = headers_of(letter.record) or ()
    return [(name, value) for name, value in headers if not is_cause(name)]


def in_batches(letters: Iterable[Letter]) -> Iterator[list[Letter]]:
    remaining = iter(letters)
    while batch := list(islice(remaining, COUNT_MAX)):
        yield batch


class Router:
    """Decides for each dead-letter record whether it is redelivered, copied or refused.

    It serves one replay or preview, and changes nothing in the cluster. Each method raises AdminError.
    """

    def __init__(self, admin: Admin, target: Callable[[Letter], Target]) -> None:
        self._admin = admin
        self._target = target
        self._refused = 0
        self._first_reason = ""
        self._is_quorumlog = cache(admin.features.is_quorumlog)
        self._settings = cache(lambda group: admin.shares.settings([group]).get(group, {}) if group else {})
        self._starts = cache(lambda group: admin.shares.starts([group])[group] if group else {})
        self._endangered = 0
        self._topic_settings = cache(lambda topic: if_permitted(lambda: admin.configs.of_topic(topic)) or {})
        self._shows_aborted = cache(self._may_read_aborted)
        self._subscriptions = cache(lambda: if_offered(lambda: visible_subscriptions(admin)) or ())
        self._secrets = cache(self._read_secrets)
        self._origins = cache(lambda name: admin.transport.persist(lambda: read_origins(admin, name)))

    def route(self, letters: Sequence[Letter]) -> Routes:
        """Divide dead-letter records into redeliveries and copies.

        Records that cannot be replayed to their share group alone are left out, and `refusal` reports them.
        """
        routes = Routes(defaultdict(dict), [])
        shared = [letter for letter in letters if self._is_for_share_group(letter)]
        sources = existing(self._admin, shared) if shared and self._is_quorumlog() else {}
        for letter in letters:
            source = sources.get(letter.place)
            is_endangered = source is not None and self._may_be_deleted_soon(letter)
            if is_endangered and letter.has_record and self._is_of_queue(letter):
                routes.copies.append(letter)
            elif source is not None and source[0] in self._starts(letter.group):
                self._endangered += is_endangered
                request = Redelivery((letter.number(REPLAYS) or 0) + 1, letter.group, source[0])
                routes.redeliveries[request][letter.place] = source[1]
            elif not self._is_for_share_group(letter) or (letter.has_record and self._is_of_queue(letter)):
                routes.copies.append(letter)
            else:
                self._refused += 1
                self._first_reason = self._first_reason or self._reason(letter, exists=source is not None)
        return routes

    def preview(self, letters: Iterable[Letter]) -> Counter[tuple[str, str]]:
        """Count the dead-letter records that a replay would send, by topic and share group. The group is empty for copies."""
        counts = Counter[tuple[str, str]]()
        for routes in map(self.route, in_batches(letters)):
            counts.update(
                (request.partition.topic, request.group) for request, offsets in routes.redeliveries.items() for _ in offsets
            )
            counts.update((self._target_of(letter)[0], "") for letter in routes.copies)
        return counts

    @property
    def refusal(self) -> str:
        """The message about dead-letter records that cannot be replayed to their group; empty if there are none."""
        return self._first_reason and (
            f"{counted(self._refused, 'dead-letter record')} cannot be replayed to one group, such as {self._first_reason}; "
            "--to-source appends copies, which all groups of the topic receive"
        )

    @property
    def warning(self) -> str:
        """The warning that retention or compaction may delete records before their redelivery; empty if none is at risk."""
        if not self._endangered:
            return ""
        return (
            f"retention or compaction may delete {counted(self._endangered, 'record')} before the redelivery, "
            "and a replay cannot be repeated; keep the group's members running"
        )

    def check(self, replayed: int = 0) -> None:
        """Raise InvalidInput if `route` has left out a dead-letter record."""
        if self.refusal:
            raise InvalidInput((f"{counted(replayed, 'record')} replayed, but " if replayed else "") + self.refusal)

    def copy_of(self, letter: Letter) -> Target:
        """Return the topic and the headers for the copy of a dead-letter record.

        No copy has a delay. That for a share group has no expiry, and keeps its identity for the topic's push subscriptions.
        """
        topic, all_headers = self._target_of(letter)
        headers = [header for header in all_headers if not is_delay_header(header[0])]
        if not letter.is_of_share_group:
            return topic, headers
        expiry = self._settings(letter.group).get("share.record.expiry.header") or None
        kept = [header for header in headers if header[0] not in (expiry, COPY_OF)]
        return topic, [*kept, *_identities(letter, kept, self._secrets(topic), self._origins)]

    def shows_aborted(self, letter: Letter) -> bool:
        """Return whether a share group may receive the record's copy even if its transaction is aborted."""
        return self._shows_aborted(self._target_of(letter)[0], letter.group if letter.is_of_share_group else "")

    def _may_read_aborted(self, topic: str, own_group: str) -> bool:
        try:
            listed = self._admin.groups.all(of_type=SHARE)
            groups = [own_group, *(group for group in listed if TopicPartition(topic, 0) in self._starts(group))]
            return any(self._settings(group).get("share.isolation.level") != "read_committed" for group in groups if group)
        except AdminError:  # a replay must not depend on the groups of others
            return True

    def _may_be_deleted_soon(self, letter: Letter) -> bool:
        settings = self._topic_settings(letter.causes[TOPIC])
        limits_ms = [int(settings.get(name, -1)) for name in ("retention.ms", FINISHED_RETENTION)]
        retention_ms = min((limit_ms for limit_ms in limits_ms if limit_ms >= 0), default=-1)
        left_ms = (letter.number(TIMESTAMP) or letter.message.timestamp()[1]) + retention_ms - time.time() * 1000
        is_expiring = retention_ms >= 0 and left_ms < min(NEAR_EXPIRY_MS, retention_ms / 2)
        return is_expiring or "compact" in settings.get("cleanup.policy", "")

    def _is_for_share_group(self, letter: Letter) -> bool:
        return self._target is to_group and letter.is_of_share_group

    def _target_of(self, letter: Letter) -> Target:
        return to_source(letter) if self._is_for_share_group(letter) else self._target(letter)

    def _is_of_queue(self, letter: Letter) -> bool:
        """Return whether the dead-letter record is from a queue, whose share group has the name of its topic."""
        if letter.group != letter.causes.get(TOPIC) or any(
            subscription.name == letter.group for subscription in self._subscriptions()
        ):
            return False
        return self._is_quorumlog() and is_queue(self._settings(letter.group))

    def _reason(self, letter: Letter, *, exists: bool) -> str:
        if not self._is_quorumlog():
            why = "that needs a quorumlog cluster"
        elif exists:
            why = f"share group {letter.group!r} does not read {letter.causes[TOPIC]} any more"
        else:
            why = f"{letter.shown_origin} does not exist any more"
        return f"{letter.place[0]}:{letter.place[1]} ({why})"

    def _read_secrets(self, topic: str) -> dict[str, Sequence[str]]:
        """Return the valid secrets of each subscription of a topic, the newest first, as far as the user may read them."""
        secrets_by_name, errors = read_secrets(
            self._admin, [subscription.name for subscription in self._subscriptions() if subscription.topic == topic]
        )
        for error in errors.values():
            if not error.is_not_permitted:
                raise error
        return {name: secrets.valid_at(time.time()) for name, secrets in secrets_by_name.items()}


def _identities(
    letter: Letter, headers: Sequence[Header], secrets: Mapping[str, Sequence[str]], origins: Callable[[str], Origins]
) -> Iterator[Header]:
    """Yield for each subscription the header that lets a copy keep the webhook id of its original."""
    source = letter.source
    message = letter.record
    if source is None or not re.fullmatch("[0-9a-f]{32}", letter.topic_id):
        return
    timestamp = letter.number(TIMESTAMP) if letter.has_record else message.timestamp()[1]
    copy = Record(key=message.key(), value=message.value(), headers=tuple(headers))
    original = replace(copy, timestamp=-1 if timestamp is None else timestamp, headers=tuple(_own_headers(letter)))
    topic_id = str(UUID(letter.topic_id))
    location = (source[0].partition, source[1])
    for name, valid in secrets.items():
        original_id = webhook_id(name, origins(name).original_topic_id(topic_id, location), location, original, valid)
        yield copy_header(name, original_id, copy, valid[0])
