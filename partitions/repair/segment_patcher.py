"""Replaces a segment with a copy in which its corrupt ranges are filled, after that copy has been synced and read back."""

import logging
from collections.abc import Callable, Sequence

from quorumlog.host.ports import Buffer, StorageError
from quorumlog.wire.batches import NO_TIMESTAMP
from quorumlog.wire.giving_up import IN_DOUBT_WARNING
from quorumlog.wire.ids import Offset

from ..keys import add_given_up
from ..log.index import IndexEntry
from ..log.survey import StoredSegment
from ..partition import Partition
from ..results import CorruptRange
from .lost_markers import LostMarker, LostMarkers, Outcomes
from .patches import Copy, missing_offsets, patch_giving_up, patch_of_copies
from .patching import PATCHED_PATH, PatchedSegment, PatchedSummary, Patches, patched_copy, swap_in_patched, write_patched
from .ports import RepairNode, Source, Sources
from .stamp import Outdated
from .stored import OFFSET_MAX, stored_segment_at
from .surveying import NotPatched, Surveyed, next_findings
from .work import Work, acquire, call, call_in_thread

logger = logging.getLogger(__name__)

FETCHED_BYTES_MAX = 32 << 20  # for one copy of a segment; what is left of a larger range needs another one
FLUSH_POLL_S, FLUSH_POLLS_MAX = 0.02, 500


class SegmentPatcher:
    """Fetches the corrupt ranges of a segment, and puts a repaired copy in its place. `RangeRepairs` owns it.

    `has_room` returns whether the disk has room for a copy of so many bytes.
    """

    def __init__(self, node: RepairNode, sources: Sources, *, has_room: Callable[[int], bool]) -> None:
        self._node = node
        self._sources = sources
        self._has_room = has_room

    def patch(
        self, surveyed: Surveyed, is_given_up: Callable[[CorruptRange], bool], *, only: Sequence[CorruptRange] = ()
    ) -> Work[None]:
        """Repair the segment's ranges, or `only` these, as far as the sources have them, and fill those that are given up.

        A log that ends at damage must then be opened again. Raises NotPatched if the segment stays as it is.
        """
        with (yield from acquire(self._node.searches)):
            self._node.restore_removed(surveyed.partition, [surveyed.partition.log.segment_at(surveyed.segment.base_offset)])
            try:
                patches, lost = yield from self._collect_patches(surveyed, only or surveyed.ranges, is_given_up)
            except StorageError as error:  # the segment cannot be opened
                raise NotPatched(str(error)) from error
            with (yield from acquire(self._node.patched_file)):
                yield from self._replace_segment(surveyed, patches)
        for corrupt in patches:
            if corrupt in lost:
                logger.error("%s: %s are given up, and consumers skip them", surveyed.partition.tp, corrupt)
            else:
                logger.warning("%s: %s are repaired, as far as other copies have them", surveyed.partition.tp, corrupt)

    def rewrite(self, surveyed: Surveyed) -> Work[None]:
        """Replace a segment with an unchanged copy, which has a new index and a new file. Raises NotPatched."""
        with (yield from acquire(self._node.patched_file)):
            yield from self._replace_segment(surveyed, {})

    # --- inside

    def _collect_patches(
        self, surveyed: Surveyed, ranges: Sequence[CorruptRange], is_given_up: Callable[[CorruptRange], bool]
    ) -> Work[tuple[Patches, list[CorruptRange]]]:
        """Return the new bytes of the ranges that can change now, and which of these lose records. Raises NotPatched."""
        partition, segment = surveyed.partition, surveyed.segment
        patches: dict[CorruptRange, Sequence[Buffer]] = {}
        lost: list[CorruptRange] = []
        remarks: dict[str, None] = {}
        silent_sources: set[Source] = set()
        bytes_left = FETCHED_BYTES_MAX
        for corrupt in ranges:
            search = yield from call(
                self._sources.search, partition, segment, corrupt, bytes_max=bytes_left, silent=silent_sources
            )
            if not search.is_complete:
                yield from self._check_still_corrupt(surveyed, corrupt)
            is_deleted = corrupt.end_offset <= partition.log.start_offset
            if search.is_complete:
                patches[corrupt] = [copy.data for copy in search.copies]
            elif (is_deleted or is_given_up(corrupt)) and not search.is_cut_off:
                markers = yield from self._lost_markers(surveyed, corrupt, search.copies)
                patches[corrupt] = patch_giving_up(segment, corrupt, search.copies, markers)
                partition.log.derived.history.forget_snapshots_inside(corrupt.start_offset, corrupt.end_offset)
                if not is_deleted:
                    lost.append(corrupt)
                    self._remember_given_up(partition, missing_offsets(corrupt, search.copies))
                if markers:
                    break  # the search for the markers of a later range must see these
            elif search.copies and (search.is_usable or is_given_up(corrupt)):
                patches[corrupt] = patch_of_copies(corrupt, search.copies)
            else:
                remarks |= dict.fromkeys(search.remarks)
                continue
            bytes_left -= search.size
            if bytes_left <= 0:
                break
        if not patches:
            problem = "; ".join(remarks) or "the partition has no other replica"
            if in_doubt := (yield from self._transactions_in_doubt(surveyed, ranges)):
                others = f" and of {len(in_doubt) - 1} more" if len(in_doubt) > 1 else ""
                problem += f"; the outcome of the transaction from offset {in_doubt[0]}{others} is unknown, {IN_DOUBT_WARNING}"
            raise NotPatched(problem, may_pass=bool(silent_sources))
        return patches, lost

    def _remember_given_up(self, partition: Partition, missing: Sequence[tuple[Offset, Offset]]) -> None:
        """Store which offsets of a compacted topic are given up. Empty batches are usual there, and do not last."""
        if partition.is_compacted and missing:
            add_given_up(partition.log.store, partition.log.keys, missing)

    def _check_still_corrupt(self, surveyed: Surveyed, corrupt: CorruptRange) -> Work[None]:
        """Read a range once more, and raise Outdated if it has changed: a fault may pass, or an operator restore the bytes."""
        survey = surveyed.segment.survey(IndexEntry(corrupt.start_offset, corrupt.position, NO_TIMESTAMP))
        found = yield from call_in_thread(self._node.in_thread, lambda: next(survey, None))
        if not isinstance(found, CorruptRange) or found.end_offset != corrupt.end_offset:
            raise Outdated

    def _lost_markers(self, surveyed: Surveyed, corrupt: CorruptRange, copies: Sequence[Copy]) -> Work[list[LostMarker]]:
        """Return the transaction markers for a range that is given up, and log them."""
        tp = surveyed.partition.tp
        finder = LostMarkers(surveyed.partition.log, corrupt, copies, missing_offsets(corrupt, copies))
        markers, in_doubt = yield from self._outcomes(finder)
        for first_offset in in_doubt:
            logger.error("%s: the outcome of the transaction from offset %d is lost with %s", tp, first_offset, corrupt)
        for marker in markers:
            outcome = "committed" if marker.is_commit else "aborted"
            logger.warning(
                "%s: the transaction of producer %d ends as %s at offset %d", tp, marker.producer_id, outcome, marker.offset
            )
        return markers

    def _transactions_in_doubt(self, surveyed: Surveyed, ranges: Sequence[CorruptRange]) -> Work[list[Offset]]:
        """Return the first offsets of the transactions whose outcome would be a guess if these ranges were given up."""
        partition = surveyed.partition
        if not partition.log.ends_at_damage or partition.damage is None or not partition.damage.is_certain:
            return []
        for corrupt in reversed(ranges):
            if corrupt in surveyed.in_doubt:
                continue
            finder = LostMarkers(partition.log, corrupt, [], missing_offsets(corrupt, []))
            surveyed.in_doubt[corrupt] = [] if finder.has_later_state else (yield from self._outcomes(finder)).in_doubt
            if finder.has_later_state or (finder.scan_start <= ranges[0].start_offset and not finder.has_met_transactions):
                surveyed.in_doubt.update({earlier: [] for earlier in ranges if earlier.position < corrupt.position})
        return sorted({offset for offsets in surveyed.in_doubt.values() for offset in offsets})

    def _outcomes(self, finder: LostMarkers) -> Work[Outcomes]:
        scan = finder.scan()
        while (yield from next_findings(self._node.in_thread, scan)):
            pass
        return finder.result()

    def _replace_segment(self, surveyed: Surveyed, patches: Patches) -> Work[None]:
        partition = surveyed.partition
        log = partition.log
        if not self._has_room(patched_copy(surveyed.segment, patches).size):
            raise NotPatched(f"node {partition.node_id} has no room for a repaired copy of {surveyed.segment.path}")
        if not log.ends_at_damage:
            yield from self._close_segment(surveyed)
        source = stored_segment_at(log, surveyed.segment.base_offset)  # an active segment may have grown
        try:
            patched = yield from self._write_copy(surveyed, source, patches)
            if log.ends_at_damage:
                log.location.replace_file(source.base_offset, OFFSET_MAX, patched.path, created_ms=log.active.created_ms)
            else:
                swap_in_patched(log, log.segment_at(source.base_offset), patched)
        except NotPatched, Outdated:
            log.disk.delete(PATCHED_PATH)
            raise
        self._node.wake_readers(partition)

    def _close_segment(self, surveyed: Surveyed) -> Work[None]:
        """Roll the segment if it is the active one, and wait until it is synced."""
        partition = surveyed.partition
        log = partition.log
        segment = log.segment_at(surveyed.segment.base_offset)
        if segment is log.active and segment.size and partition.damage is None:
            log.roll(self._node.wall_ms())
            self._node.notify(partition)
        if segment is log.active or partition.damage is not None:
            raise Outdated
        for _ in range(FLUSH_POLLS_MAX):
            if segment.next_offset <= log.durable.end_offset:
                return
            yield from call(self._node.sleep, FLUSH_POLL_S)
        raise NotPatched(f"the disk of node {partition.node_id} does not finish a sync")

    def _write_copy(self, surveyed: Surveyed, source: StoredSegment, patches: Patches) -> Work[PatchedSegment]:
        """Write the repaired copy and read it back. Raises Outdated unless it has every batch that the survey found valid."""
        in_thread = self._node.in_thread
        summary = PatchedSummary(patched_copy(source, patches), surveyed.partition.log.index.interval_bytes)
        source.disk.delete(PATCHED_PATH)
        try:
            steps = write_patched(source, patches)
            while (yield from call_in_thread(in_thread, lambda: next(steps, None))) is not None:
                pass
            survey = patched_copy(source, patches).survey()
            while findings := (yield from next_findings(in_thread, survey)):
                for finding in findings:
                    summary.add(finding)
        except StorageError as error:
            raise NotPatched(f"node {surveyed.partition.node_id} cannot write a repaired copy: {error}") from error
        patched = summary.result()
        if not all(any(known.covers(left) for known in surveyed.ranges) for left in patched.corrupt_ranges):
            raise Outdated
        if patches and _extent(patched.corrupt_ranges) >= _extent(surveyed.ranges):
            raise NotPatched("the repair makes no progress: the fetched batches do not fit into the segment")
        return patched


def _extent(ranges: Sequence[CorruptRange]) -> tuple[int, int]:
    """Return the numbers of offsets and bytes in these ranges."""
    return sum(corrupt.end_offset - corrupt.start_offset for corrupt in ranges), sum(corrupt.size for corrupt in ranges)
