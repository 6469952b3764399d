"""Checks the deliveries of share groups against the logs and the dead-letter records at the end of a run.

Times are those of the clients. A request that was sent after a response was received has come after it on every node.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import pairwise

from quorumlog.metadata.image import Image
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC
from quorumlog.node.coordination.coordinator import partition_of
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.records.markers import read_marker
from quorumlog.wire.records.record import Record, iterate_records

from .allowances import Allowance
from .model import ClusterModel
from .sight import ClusterObservation, Violation

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
CLOCK_MARGIN = 0.9  # the clocks of nodes drift
SESSION_MIN_S = 2.0
PREFIX = "__dlq.errors."

Key = tuple[str, int]


@dataclass(slots=True, eq=False)
class Session:
    node_id: int
    epoch: int = 0
    wanted: list[Key] = field(default_factory=list)
    open_at: float = 0.0  # the node still had it after this time


@dataclass(frozen=True, slots=True, eq=False)
class Delivery:
    key: Key
    offset: int
    count: int
    record: Record | None
    member: str
    session: Session
    asked_at: float
    received_at: float

    def __str__(self) -> str:
        times = f"{self.asked_at:.4f} to {self.received_at:.4f} s"
        return f"delivery {self.count} to {self.member} by node {self.session.node_id} ({times})"


@dataclass(slots=True)
class Acknowledged:
    delivery: Delivery
    kind: int
    sent_at: float
    confirmed_at: float | None = None
    has_reason: bool = False


@dataclass(slots=True)
class Replay:
    rejected: Delivery
    sent_at: float
    is_confirmed: bool = False


@dataclass(slots=True)
class DeliveryHistory:
    """The deliveries, acknowledgments and dead-letter records of one record, or of its replay."""

    name: str
    deliveries: list[Delivery] = field(default_factory=list)
    acknowledgments: list[Acknowledged] = field(default_factory=list)
    letters: list[Record] = field(default_factory=list)

    def sent(self, *kinds: int) -> list[Acknowledged]:
        return [acknowledgment for acknowledgment in self.acknowledgments if acknowledgment.kind in kinds]


Fates = Mapping[tuple[Key, int], DeliveryHistory]


class ShareBook:
    """Collects the deliveries and acknowledgments of one share group's clients, and checks them."""

    def __init__(self, group: str, topics: tuple[str, ...], settings: Mapping[str, str]) -> None:
        self.group, self.topics = group, topics
        self.deliveries: list[Delivery] = []
        self.acknowledgments: list[Acknowledged] = []
        self.heartbeats: defaultdict[str, list[tuple[float, float]]] = defaultdict(list)  # sent and confirmed, by member
        self.replays: dict[tuple[Key, int], Replay] = {}
        self._settings = settings
        self._limit = int(settings["share.delivery.count.limit"])
        self._serving: dict[tuple[int, Key], object] = {}  # by node
        self._changes: defaultdict[Key, list[float]] = defaultdict(list)  # when a leader has loaded the position

    def is_replayed(self, delivery: Delivery) -> bool:
        replay = self.replays.get((delivery.key, delivery.offset))
        return replay is not None and delivery is not replay.rejected and delivery.received_at >= replay.sent_at

    def look(self, sight: ClusterObservation) -> None:
        for node_id in sight.moved:
            if (node := sight.nodes.get(node_id)) is None:
                continue
            for share in node.services.shares:
                if share.group_id == self.group and share.deliveries is not None:
                    key = (share.partition.tp.topic, share.partition.tp.partition)
                    if self._serving.get((node_id, key)) is not share:
                        self._serving[node_id, key] = share
                        self._changes[key].append(sight.now)

    def depends_on(self, place: Key, image: Image) -> bool:
        """Return whether the partition has the group's records, its dead-letter records, or its state."""
        topic, partition = place
        if topic == OFFSETS_TOPIC:
            return partition == partition_of(self.group, image, topic)
        return topic in self.topics or topic == self._settings.get("errors.deadletterqueue.topic.name")

    def check_against_logs(self, logs: Mapping[Key, Log], letters: list[Record]) -> None:
        """Check all deliveries against the logs and dead-letter records, after the group has finished. Raises Violation."""
        fates, of_replays = self._fates(letters), self._fates(letters, of_replays=True)
        for (key, offset), replay in self.replays.items():
            if replay.is_confirmed and offset in logs[key].records.keys() - logs[key].compacted:
                fate = of_replays.get((key, offset), DeliveryHistory(f"the replay of {self._name(key, offset)}"))
                _check_finished([(logs[key].records[offset], fate)])
        for (key, offset), fate in [*fates.items(), *of_replays.items()]:
            if logs[key].has_lost(offset):  # two records may have had this offset
                continue
            self._check_contents(fate, logs[key], offset)
            self._check_final(fate)
            self._check_holders(fate, key)
            self._check_dead_letters(fate, logs[key].records.get(offset), is_compacted=offset in logs[key].compacted)
        for key, log in logs.items():
            if key[0] == self.group:
                self._check_deleted(key, log, fates, of_replays)
            if key[0] in self.topics:
                due = {at: record for at, record in log.records.items() if not self._hides(log, at) and at not in log.compacted}
                of_records = [
                    (record, fates.get((key, offset), DeliveryHistory(self._name(key, offset))))
                    for offset, record in due.items()
                    if not log.has_lost(offset)
                ]
                _check_finished(of_records)
                if self._settings["share.ordering"] == "key":
                    _check_order(of_records)

    def _check_deleted(self, key: Key, log: Log, fates: Fates, of_replays: Fates) -> None:
        """Check that each job below the log start of a queue was accepted or copied into a letter, also after a replay."""
        for offset in range(log.start_offset):
            replay = self.replays.get((key, offset))
            for known in (fates, of_replays) if replay is not None and replay.is_confirmed else (fates,):
                fate = known.get((key, offset), DeliveryHistory(self._name(key, offset)))
                is_copied = any(_context(letter)["copied"] == "true" for letter in fate.letters)
                if not (fate.sent(ACCEPT) or is_copied or log.has_lost(offset)):
                    deliveries = [str(delivery) for delivery in fate.deliveries]
                    raise Violation("unfinished-stays", f"{fate.name} is deleted, after {deliveries}")

    def check_deliveries(self) -> None:
        """Check locks, delivery counts, and that finished records are not redelivered. The group may still be working."""
        for (key, _), fate in self._fates([]).items():
            self._check_final(fate)
            self._check_holders(fate, key)

    def _name(self, key: Key, offset: int) -> str:
        return f"group {self.group}, offset {offset} of {key[0]}-{key[1]}"

    def _fates(self, letters: list[Record], *, of_replays: bool = False) -> dict[tuple[Key, int], DeliveryHistory]:
        fates: dict[tuple[Key, int], DeliveryHistory] = {}

        def fate(key: Key, offset: int) -> DeliveryHistory:
            return fates.setdefault((key, offset), DeliveryHistory(self._name(key, offset)))

        for delivery in self.deliveries:
            if self.is_replayed(delivery) == of_replays:
                fate(delivery.key, delivery.offset).deliveries.append(delivery)
        for acknowledgment in self.acknowledgments:
            if self.is_replayed(acknowledgment.delivery) == of_replays:
                fate(acknowledgment.delivery.key, acknowledgment.delivery.offset).acknowledgments.append(acknowledgment)
        for letter in letters:
            if (context := _context(letter))["group"] == self.group and ("replays" in context) == of_replays:
                fate((context["topic"], int(context["partition"])), int(context["offset"])).letters.append(letter)
        return fates

    def _hides(self, log: Log, offset: int) -> bool:
        return offset in log.aborted and self._settings["share.isolation.level"] == "read_committed"

    def _check_contents(self, fate: DeliveryHistory, log: Log, offset: int) -> None:
        for delivery in fate.deliveries:
            if self._hides(log, offset) or delivery.record is None or delivery.record != log.records.get(offset, delivery.record):
                raise Violation(
                    "delivers-the-log", f"{fate.name}: {delivery} has {delivery.record}, which the group must not get"
                )

    def _check_final(self, fate: DeliveryHistory) -> None:
        for ended in fate.sent(ACCEPT, REJECT):
            for delivery in fate.deliveries:
                if ended.confirmed_at is not None and delivery.asked_at >= ended.confirmed_at:
                    raise Violation(
                        "finished-stays-finished", f"{fate.name} was finished at {ended.confirmed_at:.4f} s; then {delivery}"
                    )

    def _check_holders(self, fate: DeliveryHistory, key: Key) -> None:
        lock_s = int(self._settings["share.record.lock.duration.ms"]) / 1000 * CLOCK_MARGIN
        for first, second in pairwise(sorted(fate.deliveries, key=lambda one: (one.count, one.received_at))):
            # With equal counts, either may be the earlier delivery: a former leader's response can arrive after its successor's.
            began_at = min(first.asked_at, second.asked_at) if first.count == second.count else first.asked_at
            is_undisturbed = not any(began_at <= at <= second.received_at for at in self._changes[key])
            if second.count > self._limit or (first.count == second.count and (first.count < self._limit or is_undisturbed)):
                raise Violation("deliveries-are-counted", f"{fate.name}: {first}, and {second}")
            if not is_undisturbed or first.session.open_at < second.received_at or self._may_be_expelled(first, second):
                continue
            released = [
                one for one in fate.sent(RELEASE) if one.sent_at <= second.received_at and one.delivery.member == first.member
            ]
            if not any(one.sent_at >= first.asked_at for one in released) and second.received_at < first.asked_at + lock_s:
                raise Violation("one-holder-at-a-time", f"{fate.name}: {second} while the lock of {first} lasts")
            pause_s = (
                min(int(self._settings["share.backoff.ms"]) << (first.count - 1), int(self._settings["share.backoff.max.ms"]))
                / 1000
            )
            for one in released:
                is_in_time = one.delivery is first and one.confirmed_at is not None and one.confirmed_at < first.asked_at + lock_s
                if is_in_time and second.received_at < one.sent_at + pause_s * CLOCK_MARGIN:
                    raise Violation("released-backs-off", f"{fate.name} was released at {one.sent_at:.4f} s; then {second}")

    def _may_be_expelled(self, first: Delivery, second: Delivery) -> bool:
        """Return whether the holder of `first` may have lost its locks before `second` by missing heartbeats.

        This applies only to job queues.
        """
        beats = [(0.0, 0.0), *self.heartbeats[first.member], (second.received_at, second.received_at)]
        return self._settings["share.member.max.record.locks"] != "-1" and any(
            first.asked_at <= confirmed and sent + SESSION_MIN_S * CLOCK_MARGIN <= min(confirmed, second.received_at)
            for (sent, _), (_, confirmed) in pairwise(beats)
        )

    def _check_dead_letters(self, fate: DeliveryHistory, record: Record | None, *, is_compacted: bool) -> None:
        for letter in fate.letters:
            context = _context(letter)
            count, message = int(context["delivery.count"]), context["message"]
            has_cause = (
                ("rejected" in message and fate.sent(REJECT))
                or ("exceeded" in message and count == self._limit)
                or ("expired" in message and self._settings["share.record.expiry.ms"] != "-1")
            )
            if (
                not has_cause
                or any(delivery.count > count for delivery in fate.deliveries)
                or context["id"] != _context(fate.letters[0])["id"]
            ):
                raise Violation(
                    "letters-have-a-cause", f"{fate.name}: {context}, after {[str(delivery) for delivery in fate.deliveries]}"
                )
            needs_reason = "rejected" in message and all(sent.has_reason for sent in fate.sent(REJECT))
            if needs_reason and context.get("reason") != f"offset {context['offset']}":
                raise Violation("letters-have-a-cause", f"{fate.name} has lost the reason of its rejection: {context}")
            was_gone = is_compacted and context["copied"] == "false"
            if record is not None and not was_gone and (letter.key, letter.value) != (record.key, record.value):
                raise Violation("letters-have-a-cause", f"{fate.name} is {record}, and its letter {letter}")


def check_share_groups(books: list[ShareBook], sight: ClusterObservation, model: ClusterModel) -> str:
    """Check all share groups against the final logs, and return a summary line. Raises Violation.

    A group is left out if its topics, its dead-letter topic or its coordinator's partition were excused, or cannot be read.
    If damage has taken a range of one of its topics, only the records at those offsets are left out.
    """
    logs: dict[Key, Log] = {}
    unreliable = {(model.newest.topic_names.get(topic_id), partition) for topic_id, partition in model.excused}
    for node in sight.nodes.values():
        for partition in node.replicas.partitions.values():
            if partition.role is not ReplicaRole.LEADER or partition.tp.topic.startswith("_"):
                continue
            place, key = (partition.tp.topic, partition.tp.partition), (partition.topic_id, partition.tp.partition)
            try:
                logs[place] = Log(partition, model)
            except ClusterError as error:
                if error.code is not ErrorCode.kafka_storage_error or not model.is_rotten(partition.node_id, key):
                    raise
                model.allowances.use(Allowance.DAMAGED_REPLICA, (partition.node_id, key))
                unreliable.add(place)
    dead_letters = [record for key, log in logs.items() if key[0].startswith("dlq.") for record in log.records.values()]
    checked = [book for book in books if not any(book.depends_on(place, model.newest) for place in unreliable)]
    for book in checked:
        book.check_against_logs(logs, dead_letters)
    deliveries = sum(len(book.deliveries) for book in checked)
    deleted = sum(log.start_offset for key, log in logs.items() if any(key[0] == book.group for book in checked))
    counts = f"{deliveries} deliveries, {len(dead_letters)} letters, {deleted} finished jobs deleted"
    return f"{len(checked)} of {len(books)} share groups are checked: {counts}"


def _check_finished(of_records: list[tuple[Record, DeliveryHistory]]) -> None:
    for _, fate in of_records:
        if not fate.letters and not fate.sent(ACCEPT):
            raise Violation("accepted-or-dead", f"{fate.name} is lost, after {[str(delivery) for delivery in fate.deliveries]}")


def _check_order(of_records: list[tuple[Record, DeliveryHistory]]) -> None:
    earlier: defaultdict[bytes | None, list[DeliveryHistory]] = defaultdict(list)
    for record, fate in of_records:
        if record.key is not None and fate.deliveries:
            first = min(fate.deliveries, key=lambda delivery: delivery.received_at)
            for before in earlier[record.key]:
                if (problem := _overtaken(before, first)) is not None:
                    raise Violation("keys-stay-in-order", f"{fate.name} had {first}, and the earlier {before.name} {problem}")
        earlier[record.key].append(fate)


def _overtaken(before: DeliveryHistory, first: Delivery) -> str | None:
    for one in before.deliveries:
        if one.asked_at >= first.received_at or (one.session is first.session and one.asked_at >= first.asked_at):
            return f"had {one}"
    ends_by_itself = any("rejected" not in _context(letter)["message"] for letter in before.letters)
    is_ended = any(one.sent_at <= first.received_at for one in before.sent(ACCEPT, REJECT))
    return None if ends_by_itself or is_ended else "was not finished"


def _context(letter: Record) -> dict[str, str]:
    return {name.removeprefix(PREFIX): (value or b"").decode() for name, value in letter.headers if name.startswith(PREFIX)}


class Log:
    """The committed records of a leader, which of them are aborted, and which another replica has compacted away."""

    def __init__(self, partition: Partition, model: ClusterModel) -> None:
        self.records: dict[int, Record] = {}
        self.aborted: set[int] = set()
        self.start_offset = partition.log_start_offset
        self.has_lost = model.ledgers[partition.topic_id, partition.tp.partition].has_lost
        in_transactions: defaultdict[int, list[int]] = defaultdict(list)
        for batch, header in _batches(partition):
            if header.is_control:
                marker, offsets = read_marker(batch, header), in_transactions.pop(header.producer_id, [])
                self.aborted.update(() if marker is None or marker.is_commit else offsets)
                continue
            records = {record.offset: record for record in iterate_records(batch, header, decompressed_bytes_max=1 << 26)}
            self.records |= records
            in_transactions[header.producer_id] += records if header.is_transactional else ()
        # Each replica compacts its own log, so an earlier leader may have had nothing to deliver at these offsets.
        self.compacted: set[int] = set()
        last_of_keys = {record.key: offset for offset, record in self.records.items()}
        for copy in model.copies[partition.topic_id, partition.tp.partition].values():
            if copy.is_keyed and not copy.is_frozen:
                copy.reread()
                held = {record.offset for number in range(len(copy.headers)) for record in copy.records_of(number)}
                self.compacted |= self.records.keys() - held - set(last_of_keys.values())


def _batches(partition: Partition) -> Iterator[tuple]:
    offset = partition.log_start_offset
    while offset < partition.high_watermark:
        read = partition.reader.read(offset, max_bytes=1 << 20)
        data, offset = b"".join(read.buffers), read.next_offset
        for position, header in iterate_headers(data):
            yield data[position : position + header.size], header
