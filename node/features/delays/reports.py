"""Reports the delayed records of the partitions that this node leads: their counts, pages of them, and their entries."""

import json
from itertools import islice

from quorumlog.metadata.records import ResourceKind
from quorumlog.partitions.delays.headers import key_of
from quorumlog.partitions.delays.table import WaitingTable
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.delays import ID_BYTES_MAX
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import Offset, TopicPartition
from quorumlog.wire.records.delay_entries import Item
from quorumlog.wire.reports import ENTRY_RANGES, WAITING_COUNTS, WAITING_RECORDS, EntryRange, Waiting, WaitingRecordReport

from ...clocks.clocks import Clocks
from ...leading.leading import Leading
from ...leading.partition_tasks import PartitionTasks
from ...leading.reports import Reporter, ReportRequest
from .runner import Runner

PAGE_RECORDS = 500  # with the next limit: what one request reads from the store
PAGE_BYTES = 4 << 20
KEY_BYTES_MAX = 200
TIME_MAX = 1 << 61


class WaitingReports:
    """The reports about a topic's waiting delayed records: their counts, pages of them, and their place in the log."""

    def __init__(self, leading: Leading, runners: PartitionTasks[Runner], clocks: Clocks) -> None:
        self._replicas = leading.replicas
        self._cluster = leading.cluster
        self._runners = runners
        self._clocks = clocks

    def reporters(self) -> list[Reporter]:
        return [
            Reporter(WAITING_COUNTS, ResourceKind.TOPIC, self._counts),
            Reporter(WAITING_RECORDS, ResourceKind.TOPIC, self._page),
            Reporter(ENTRY_RANGES, ResourceKind.TOPIC, self._entry_ranges),
        ]

    def _counts(self, question: ReportRequest) -> list[Waiting]:
        """Report the number, size and next due time of the topic's waiting records, for each partition led here."""
        counts = []
        now_ms = self._clocks.latest_ms()
        for partition in self._replicas.of_topic(question.resource, self._cluster.image):
            if partition.role is ReplicaRole.LEADER:
                table = self._table(partition)
                count, size, due_ms = (0, 0, None) if table is None else (table.count, table.size, table.next_due_ms())
                counts.append(Waiting(partition.tp.partition, count, size, due_ms, now_ms))
        return counts

    def _entry_ranges(self, question: ReportRequest) -> list[EntryRange]:
        """Report where the log has the entries of the topic's waiting records, for each partition led here."""
        ranges = []
        for partition in self._replicas.of_topic(question.resource, self._cluster.image):
            if partition.role is ReplicaRole.LEADER:
                partition.status.check_undamaged()
                ranges.append(partition.entry_range())
        return ranges

    def _page(self, question: ReportRequest) -> list[WaitingRecordReport]:
        """Report one page of a partition's waiting records, by id or by due time. The client needs READ on the topic."""
        question.authorizer.require(question.client, Operation.READ, ResourceType.TOPIC, question.resource)
        number, record_id, due_ms, offset = _parse_query(question.argument)
        table = self._table(self._replicas.get(TopicPartition(question.resource, number), self._cluster.image))
        if table is None:
            return []
        page = []
        size = 0
        for item in islice(table.by_id(record_id, after=offset) if record_id else table.by_time((due_ms, offset)), PAGE_RECORDS):
            page.append(_describe_record(item))
            if (size := size + len(item.body)) > PAGE_BYTES:
                break
        return page

    def _table(self, partition: Partition) -> WaitingTable | None:
        """Return the table of a partition's waiting records, or None if it has none.

        Raises ClusterError if this node does not lead the partition, or the replica is damaged or loading.
        """
        partition.status.check_leads()
        partition.status.check_undamaged()
        runner = self._runners.get(partition)
        return None if runner is None else runner.table()


def _parse_query(text: str) -> tuple[int, bytes, int, Offset]:
    """Parse the JSON query for a page into the partition, the id, and the due time and offset after which the page begins.

    Raises INVALID_REQUEST.
    """
    try:
        query = json.loads(text)
        number = int(query["partition"])
        record_id = bytes.fromhex(query.get("id", ""))
        due_ms, offset = map(int, query.get("after", (0, -1)))
        if len(record_id) > ID_BYTES_MAX or not (0 <= due_ms < TIME_MAX and -1 <= offset < TIME_MAX):
            raise ValueError("a value is out of range")
    except (ValueError, TypeError, KeyError, AttributeError, OverflowError, RecursionError) as error:
        raise ClusterError(ErrorCode.invalid_request, f"the query of {WAITING_RECORDS.name} is not valid: {error!r}") from None
    return number, record_id, due_ms, offset


def _describe_record(item: Item) -> WaitingRecordReport:
    """Convert a waiting record to an item of the report, with its id and the beginning of its key in hexadecimal."""
    key = key_of(item)
    key_hex = None if key is None else key[:KEY_BYTES_MAX].hex()
    return {"offset": item.origin, "due_ms": item.due_ms, "id": item.id.hex(), "key": key_hex, "bytes": len(item.body)}
