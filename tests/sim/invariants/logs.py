"""The invariants of the contents of replica logs."""

from uuid import UUID

from quorumlog.wire.batches import DELETE_HORIZON, NO_PRODUCER, NO_SEQUENCE, SEQUENCE_LIMIT, BatchHeader
from quorumlog.wire.ids import TopicIdPartition

from .allowances import Allowance
from .copies import ObservedReplica, describe_batch
from .ledger import Ledger
from .model import ClusterModel
from .sight import ClusterChanges, Invariant

PRODUCER_EXPIRATION_MS = 86_400_000  # the default of `producer.id.expiration.ms`


class CommittedStays(Invariant):
    """Checks that each replica's log equals the cluster's committed log below that replica's high watermark.

    A committed batch keeps its offsets, epoch, producer and checksum.
    """

    name = "committed-stays"

    def __init__(self, model: ClusterModel) -> None:
        self._model = model

    def look(self, news: ClusterChanges) -> None:
        for copy in news.copies:
            if copy.ledger.excuse is None and not self._model.is_doubtful(copy):
                self._compare(copy)

    def _compare(self, copy: ObservedReplica) -> None:
        matched = copy.matched_end()
        if matched < copy.stand.high_watermark:
            committed = copy.ledger.at(matched)
            what = describe_batch(committed) if committed is not None else f"nothing behind {copy.ledger.end}"
            raise self.broken(
                f"{copy} has the high watermark {copy.stand.high_watermark}, but its log is the committed one up to {matched} "
                f"only: committed is {what}; {copy.held_at_mismatch()}"
            )

    def finish(self) -> None:
        """Check that every running replica has all committed records, after all faults have ended."""
        for key, state in self._model.states.items():
            for copy in self._model.copies.get(key, {}).values():
                if copy.node_id not in state.replicas:  # a node that starts may open a partition before it learns of the move
                    continue
                if copy.is_frozen or copy.ledger.excuse is not None or self._model.is_doubtful(copy):
                    continue
                if copy.matched_end() < copy.ledger.end:
                    raise self.broken(
                        f"at the end {copy} has {copy.matched_end()} of {copy.ledger.end}; {copy.held_at_mismatch()}"
                    )


class StoredIsSound(Invariant):
    """Checks that each log on disk has contiguous offsets and valid checksums, unless the simulator corrupted it."""

    name = "stored-is-sound"

    def __init__(self, model: ClusterModel) -> None:
        self._model = model

    def look(self, news: ClusterChanges) -> None:
        for copy in news.copies:
            if copy.fault is not None and not self._model.is_rotten(copy.node_id, copy.key):
                raise self.broken(f"{copy}: {copy.fault}")


class DamageHasACause(Invariant):
    """Checks that a replica reports damage only if the simulator corrupted its disk.

    Other damage means that synced bytes were lost, or that a leader lacks committed records. A replica may also suspect damage
    after a power cut, but not because of a torn journal. It may report that it has missed deletions, if it lacks some.
    """

    name = "damage-has-a-cause"

    def __init__(self, model: ClusterModel) -> None:
        self._model = model

    def look(self, news: ClusterChanges) -> None:
        for copy in news.copies:
            damage = copy.stand.damage
            if damage is None or copy.ledger.excuse is not None or self._model.is_rotten(copy.node_id, copy.key):
                continue
            if not damage.is_certain and self._model.has_lost_power(copy.node_id) and "journal" not in damage.reason:
                self._model.allowances.use(Allowance.TORN_TAIL, copy)
                continue
            if "has missed deletions" in damage.reason and copy.stand.log_end <= copy.ledger.last_deletion:
                self._model.allowances.use(Allowance.MISSED_DELETIONS, copy)
                continue
            raise self.broken(f"{copy} is damaged at offset {damage.offset}, and nobody did it: {damage.reason}")


class SequencesAreContiguous(Invariant):
    """Checks that the committed sequence numbers of an idempotent producer have no gaps or duplicates.

    They begin at 0 in each producer epoch, and the epoch never decreases. An unknown producer may begin later if it gave up all
    earlier batches. It may begin anywhere, as it always may in Kafka, in a compacted or recreated topic, and after an unclean
    election or damage, which may have taken its earlier batches. A transactional one may reuse a sequence after it has expired.
    """

    name = "sequences-go-on"

    def __init__(self, model: ClusterModel) -> None:
        self._model = model
        self._read: dict[TopicIdPartition, int] = {}  # how many batches were looked at
        self._losses_seen: dict[TopicIdPartition, int] = {}
        self._last: dict[tuple[TopicIdPartition, int], tuple[int, int]] = {}  # (producer epoch, last sequence)
        self._seen_ms: dict[tuple[TopicIdPartition, int], int] = {}  # the timestamp of the producer's last batch or marker
        self._given_up: dict[tuple[str, int, int], set[int]] = {}  # (topic, partition, producer id) -> sequences

    def given_up(self, topic: str, partition: int, producer_id: int, sequences: range) -> None:
        self._given_up.setdefault((topic, partition, producer_id), set()).update(sequences)

    def look(self, news: ClusterChanges) -> None:
        for key in news.keys:
            ledger = self._model.ledgers[key]
            if self._losses_seen.get(key, 0) < len(ledger.lost_ranges):
                self._begin_again(ledger)
            start = self._read.get(key, 0)
            if start < len(ledger.headers):
                self._read[key] = len(ledger.headers)
                for header in ledger.headers[start:]:
                    if header.producer_id != NO_PRODUCER and header.base_sequence != NO_SEQUENCE:
                        self._check(ledger, header)
                    self._seen_ms[key, header.producer_id] = max(header.base_timestamp, header.max_timestamp)

    def _begin_again(self, ledger: Ledger) -> None:
        """Forget the producers of a partition that has lost its last batches, so that the remaining ones are read again."""
        self._losses_seen[ledger.key] = len(ledger.lost_ranges)
        self._read[ledger.key] = 0
        self._last = {producer: last for producer, last in self._last.items() if producer[0] != ledger.key}

    def _check(self, ledger: Ledger, header: BatchHeader) -> None:
        producer = (ledger.key, header.producer_id)
        epoch, last = self._last.get(producer) or (header.producer_epoch, self._before_first(ledger, header))
        expected = (last + 1) % SEQUENCE_LIMIT if epoch == header.producer_epoch else 0
        idle_ms = header.max_timestamp - self._seen_ms.get(producer, header.max_timestamp)
        may_have_expired = header.is_transactional and idle_ms >= PRODUCER_EXPIRATION_MS
        if header.producer_epoch < epoch or (header.base_sequence != expected and not may_have_expired):
            name = self._model.newest.topic_names.get(ledger.key[0])
            raise self.broken(
                f"{name}-{ledger.key[1]}: producer {header.producer_id} has sequence {header.base_sequence} of epoch "
                f"{header.producer_epoch} committed ({describe_batch(header)}), after sequence {last} of epoch {epoch}"
            )
        self._last[producer] = (header.producer_epoch, header.last_sequence)

    def _before_first(self, ledger: Ledger, header: BatchHeader) -> int:
        """Return the sequence number to assume before a producer's first committed batch in the partition."""
        topic_id, partition = ledger.key
        given_up = self._given_up.get((self._model.newest.topic_names[topic_id], partition, header.producer_id), set())
        has_lost = ledger.lost_ranges or self._model.allowances.was_used(Allowance.UNCLEAN_ELECTION, ledger.key)
        may_begin = ledger.written or has_lost or self._is_recreated(topic_id) or given_up.issuperset(range(header.base_sequence))
        return header.base_sequence - 1 if may_begin else NO_SEQUENCE

    def _is_recreated(self, topic_id: UUID) -> bool:
        return any(topic_id in ids[1:] for ids in self._model.ids_of_topic.values())


class MaxTimestampIsValid(Invariant):
    """Checks that the maximum timestamp in a committed batch header is not below that of its first record.

    Retention and lookups by time rely on this, whatever the producer wrote there.
    """

    name = "headers-tell-the-time"

    def __init__(self, model: ClusterModel) -> None:
        self._model = model
        self._read: dict[TopicIdPartition, int] = {}  # how many batches were looked at

    def look(self, news: ClusterChanges) -> None:
        for key in news.keys:
            headers = self._model.ledgers[key].headers
            start = self._read.get(key, 0)
            self._read[key] = len(headers)
            for header in headers[start:]:
                if (
                    header.attributes & DELETE_HORIZON
                ):  # a mirror commits compacted batches, whose first timestamp is the delete horizon
                    continue
                if header.record_count and not header.is_log_append_time and header.max_timestamp < header.base_timestamp:
                    raise self.broken(
                        f"{describe_batch(header)}: the greatest timestamp is {header.max_timestamp}, "
                        f"the first {header.base_timestamp}"
                    )
