"""Reads the objects of a led partition to find damaged ones, and lets `repair.py` replace them.

It reads first what readers, merges and listings suspect; then everything if an operator has requested that; and otherwise the
objects whose periodic check is due.
"""

import logging
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from quorumlog.host.objects import NoSuchObject
from quorumlog.host.ports import NEVER
from quorumlog.partitions.remote.checks import OffsetRanges, ScrubFindings, decode_findings, is_scrub_due, span
from quorumlog.partitions.remote.layout import CHECKS, parse_key
from quorumlog.partitions.remote.manifest import NO_STAMP, RemoteSegment, size_of
from quorumlog.partitions.remote.sealed import CorruptObject
from quorumlog.partitions.remote.segment_object import batches_size, unpack
from quorumlog.wire.ids import Offset

from .bucket import REQUESTS_AT_ONCE, map_concurrently
from .context import TieringContext
from .maintenance import MaintenanceJob
from .manifest_store import ManifestStore, damage_text
from .repair import repair

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class ScrubPass:
    """The progress of one scan of the scrubber, which reads the `wanted` objects from `offset` to `end`."""

    offset: Offset
    end: Offset
    wanted: Callable[[RemoteSegment], bool] = lambda _: True
    request: int = 0  # the operator's request that it fulfils, or 0
    read_bytes: int = 0


class ObjectScrub(MaintenanceJob):
    """The maintenance job that verifies a tiered partition's objects, repairs damaged ones, and tracks the lost offsets."""

    AT_ONCE = 1  # it rests after each step, which limits the node's rate

    def __init__(self, manifest_store: ManifestStore, shared: TieringContext) -> None:
        super().__init__(manifest_store.partition, shared)
        self._manifest_store = manifest_store
        self._store = shared.bucket.store
        self._cycle_ms = shared.config.remote_orphan_check_interval_ms
        self._stored: ScrubFindings | None = None  # as last read or stored; None until those of the previous leader are read
        self._request_met = 0
        self._lost = OffsetRanges()
        self.suspected = OffsetRanges()
        self._pass: ScrubPass | None = None
        self._next_at = self._clock.now() + self._cycle_ms / 1000
        self._turns_from_ms = self._clock.wall_ms() - self._cycle_ms  # the previous leader may have missed its last cycle
        self.cause = ""  # of a loss
        self.damaged = 0  # objects, since the last request

    # --- for operators

    @property
    def lost(self) -> OffsetRanges:
        """The retained offsets that have no intact copy."""
        return self._lost and self._lost.minus(0, self.partition.log_start_offset)

    @property
    def is_requested(self) -> bool:
        """Whether an operator has requested a full check (`quorumlog.scrub.request`) that is not complete yet."""
        return (
            self.partition.config.quorumlog_scrub_request not in (0, self._request_met)
            and self._manifest_store.recorded.has_records
        )

    @property
    def left_bytes(self) -> int:
        """The bytes that remain to be read for an operator's request; 0 without one."""
        read_bytes = self._pass.read_bytes if self._pass and self._pass.request else 0
        return max(0, self._manifest_store.recorded.size - read_bytes) if self.is_requested else 0

    # --- the work

    @property
    def has_begun(self) -> bool:
        """Whether the findings of the previous leader have been read."""
        return self._stored is not None

    @property
    def suspect_ranges(self) -> OffsetRanges:
        """The offsets whose objects are suspected of damage, or known to be lost."""
        return self.suspected.plus(*self.lost)

    def suspect(self, *spans: tuple[Offset, Offset]) -> None:
        """Queue these ranges of offsets for an immediate check, unless they are known to be lost."""
        if new := [(start, end) for start, end in spans if end - 1 not in self._lost]:
            self.suspected = self.suspected.plus(*new)
            self._shared.changes.note(self.partition)

    def on_intact(self, segment: RemoteSegment) -> None:
        """Note that an object was read intact, so that its offsets no longer count as lost."""
        if self._lost:
            self._lost = self._lost.minus(*span(segment))
            self._shared.changes.note(self.partition)

    def due_at(self) -> float:
        manifest = self._manifest_store.current
        if manifest is None or manifest.stamp == NO_STAMP or self._manifest_store.is_unreadable:
            return NEVER
        return 0.0 if self.suspected or self._pass or self.is_requested or self._stored != self._findings else self._next_at

    async def step(self) -> None:
        """Do the most urgent work: read the previous findings, check suspects, continue a pass, or store the findings."""
        if self._stored is None:
            await self._read_findings()
        elif self.suspected:
            start, end = self.suspected.bounds[0]
            await self._advance(suspect_pass := ScrubPass(start, end))
            self.suspected = self.suspected.minus(start, suspect_pass.offset)
        elif self.is_requested or self._pass or self._clock.now() >= self._next_at:
            await self._continue_pass()
        else:
            await self._store_findings()

    async def _continue_pass(self) -> None:
        """Advance the periodic or requested pass over the log, or begin one. At its end, store the findings."""
        request = self.partition.config.quorumlog_scrub_request if self.is_requested else 0
        if self._pass is None or self._pass.request != request:
            self._pass = self._new_pass(request)
        if self._pass.offset == 0:
            await self._manifest_store.load()  # only to check it
        await self._advance(self._pass)
        if self._pass.offset >= self._pass.end:
            self._pass = None
            self._request_met = request or self._request_met
            await self._store_findings()

    def _new_pass(self, request: int) -> ScrubPass:
        """Plan a pass over all objects for an operator's `request`, or over those that are due if it is 0.

        A lost object is read in each pass, because an operator may have put it back.
        """
        end = self._manifest_store.recorded.end_offset
        from_ms = self._turns_from_ms
        to_ms = self._clock.wall_ms()
        self._next_at = self._clock.now() + self._cycle_ms / 1000
        self._turns_from_ms = to_ms
        if request:
            self.damaged = 0
            return ScrubPass(0, end, request=request)
        is_due = partial(
            is_scrub_due, from_ms=from_ms, to_ms=to_ms, interval_ms=1000 * self._shared.config.remote_scrub_interval_s
        )
        return ScrubPass(0, end, lambda segment: is_due(segment.crc) or segment.end_offset - 1 in self._lost)

    async def _advance(self, current: ScrubPass) -> None:
        """Check the next few objects of a pass, within one page, and repair the damaged ones."""
        start = max(current.offset, self.partition.log_start_offset)
        page = [
            entry
            for entry in await self._manifest_store.segments_after(self._manifest_store.require_manifest(), start)
            if entry.base_offset < current.end
        ]
        chosen = _first(filter(current.wanted, page), self._shared.config.remote_object_bytes)
        suspects = [entry for entry, cause in zip(chosen, await map_concurrently(self._damage_of, chosen), strict=True) if cause]
        if suspects:
            self.suspect(*map(span, suspects))
            await (
                self._shared.bucket.require_current_metadata()
            )  # a later leader may have merged them; this ends the partition task
        for segment, cause in zip(
            suspects, await map_concurrently(self._damage_of, suspects), strict=True
        ):  # a download can be wrong, too
            if cause and await self._manifest_store.has(segment):
                await self._on_damaged(segment, cause)
            self.suspected = self.suspected.minus(*span(segment))
        current.offset = (chosen or page)[-1].end_offset if page else current.end
        current.read_bytes += size_of(chosen)
        await self._shared.rest_after_scrubbing(objects=1 + len(chosen), size=size_of(chosen))

    async def _damage_of(self, segment: RemoteSegment) -> str | None:
        """Download and verify an object. Return why it needs a repair, or None if it needs none."""
        key = self._manifest_store.directory + segment.name
        try:
            await self._shared.thread.run(partial(unpack, data := await self._store.get(key), segment))
        except (NoSuchObject, CorruptObject) as error:
            return damage_text(self._store.url, key, error)
        self.on_intact(segment)
        return None if batches_size(data) == segment.size else f"{key} is back, and overlaps its repair"

    async def _on_damaged(self, segment: RemoteSegment, cause: str) -> None:
        """Repair an object, log the outcome, and update the lost offsets."""
        lost = await repair(self._manifest_store, self._shared, segment)
        self.damaged += 1
        if not lost:
            self._shared.repaired_objects += 1
            logger.warning("%s: %s. It was replaced", self.partition.tp, cause)
        elif not (self.lost and self.cause):
            self.cause = f"objects in {self._manifest_store.directory} were lost with their manifest" if segment.is_gap else cause
            logger.error("%s: %s, and no node has the records any more", self.partition.tp, self.cause)
        self._lost = self._lost.minus(*span(segment)).plus(*lost)

    # --- for the next leader

    @property
    def _findings(self) -> ScrubFindings:
        return ScrubFindings(self._request_met, self.lost)

    async def _read_findings(self) -> None:
        """Load the findings of the previous leader, and queue its lost offsets for another check."""
        findings = ScrubFindings()
        if keys := [
            listed.key for listed in await self._store.list(self._manifest_store.directory + CHECKS) if parse_key(listed.key)
        ]:
            with suppress(NoSuchObject, CorruptObject):
                findings = decode_findings(await self._store.get(max(keys)))
        self._stored = findings
        self._request_met = findings.request_met
        self._lost = findings.lost
        self.suspected = self.suspected.plus(*findings.lost)

    async def _store_findings(self) -> None:
        """Upload the findings for the next leader, if they have changed."""
        findings = self._findings
        if findings != self._stored:
            await self._manifest_store.put(f"{CHECKS}{self._manifest_store.new_stamp()}", findings.encode())
        self._stored = findings


def _first(segments: Iterable[RemoteSegment], bytes_max: int) -> list[RemoteSegment]:
    """Return the first segments, until they reach `bytes_max` or their number reaches `REQUESTS_AT_ONCE`."""
    chosen: list[RemoteSegment] = []
    for segment in segments:
        chosen.append(segment)
        if len(chosen) == REQUESTS_AT_ONCE or size_of(chosen) >= bytes_max:
            break
    return chosen
