"""One node's run of a restore, from the checks to the formatted directory. After an interruption the next run continues."""

import json
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass, replace
from typing import Any
from uuid import uuid4

from quorumlog.host.object_urls import parse_object_url
from quorumlog.host.objects import ObjectStore
from quorumlog.host.ports import Disk, KVStore
from quorumlog.host.sleep import sleep
from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.partitions.remote.layout import owner_key
from quorumlog.partitions.remote.sealed import CorruptObject
from quorumlog.partitions.remote.upload_watermarks import WATERMARKS_FOLDER
from quorumlog.raft.identity import RESTORE_KEY, read_identity
from quorumlog.wire.ids import NodeId, TopicIdPartition
from quorumlog.wire.wording import counted

from ...config import NodeConfig
from .completion import Completion
from .copied import CopiedPartition
from .cutting import CutStep
from .disk import DataDirectory, LocalLog, check_first_directory, restore_id_of
from .heads import Pin, read_heads, read_metadata
from .image import restored_image
from .inspection import find_object_problems
from .parallel import STEP_BYTES
from .pieces import Pieces
from .plan import PIECES, PLAN, RESULT, RestorePlan, RestoreRefused, agree_on, read_document
from .report import RestoreReport, expected_cut, losses_of, possible_losses, report_of
from .salvaging import salvage_heads
from .survey import Survey, survey
from .transfer import ObjectTransfer

# Begins to show a step, given its title and its total bytes (None: unknown). Returns a function that takes the bytes just done.
Progress = Callable[[str, int | None], Callable[[int], None]]

FIRST_WATERMARK_MS = 3_600_000  # a cluster has recorded upload watermarks within this time after its first transaction
READINGS_MAX = 4  # how often the heads of a cluster that keeps changing are read
SETTLING_S = 3.0  # within this time, the bucket of a running cluster shows all of a topic's creation or deletion


@dataclass(frozen=True, slots=True)
class RestoreOptions:
    """The options that the operator has given to `quorumlog recover`."""

    nodes: Sequence[NodeId] = ()  # all nodes of the new cluster; default: the voters
    allow_deletion: bool = False  # keep a topic's retention even if it deletes restored records
    skip_damaged: bool = False  # leave a gap in the offsets where an object is missing or damaged
    keep_partial_transactions: bool = False  # truncate no partition, even if transactions are then incomplete


class BucketRestore:
    """One node's run of a restore from a bucket, from the first checks to the formatted data directory.

    Call `prepare`, which changes nothing, and then `run`. They raise RestoreRefused, ObjectStoreError or StorageError.
    """

    def __init__(self, config: NodeConfig, choice: RestoreOptions, *, old: ObjectStore, new: ObjectStore) -> None:
        self._config = config
        self._choice = choice
        self._old = old
        self._new = new
        self._survey: Survey | None = None  # stays None if the copy was already complete
        self._result: dict[str, Any] | None = None  # the document restore/result, if an earlier run or another node has stored it
        self._headless: set[TopicIdPartition] = set()  # the partitions whose head was missing at the last reading
        self.report: RestoreReport

    async def prepare(self, store: KVStore | None, wall_ms: int) -> None:
        """Load or make the plan, check the data directory and the old objects, and set `report`. Nothing is written.

        `store` is that of the data directory, if it has one.
        """
        stored = await read_document(self._new, PLAN)
        begun_restore_id = None if store is None else restore_id_of(store)
        if store is not None and begun_restore_id is None and read_identity(store) is not None:
            raise RestoreRefused(f"{self._config.data_dir} is formatted already: a restore needs an empty directory")
        if begun_restore_id is not None and begun_restore_id != (stored or {}).get("restore_id"):
            raise RestoreRefused(
                f"{self._config.data_dir} belongs to a restore into another prefix: a restore needs an empty directory"
            )
        await self._adopt(RestorePlan(**stored) if stored else await self._new_plan(wall_ms))
        await check_first_directory(self._new, self._config.node_id, None if store is None else store.get(RESTORE_KEY))
        if self._survey is not None:
            damage = await find_object_problems(self._old, self._survey)
            self.report = report_of(self._plan, self._survey)
            self.report.damage += damage

    def preview(self) -> None:
        """Add to the report which transactions may be lost, as far as that is known without the records. For a dry run."""
        if self._survey is not None:
            self.report.notes += expected_cut(self._plan, self._survey)

    async def run(self, disk: Disk, store: KVStore, progress: Progress) -> None:
        """Perform the restore: agree on the plan, copy the objects unless that is done, and write this node's data directory."""
        self._check_damage(self.report.damage)
        present = [listed.key for listed in await self._new.list(PIECES)]
        pieces = Pieces(self._old, self._new, present, progress("backups to the new prefix", None))
        if await read_document(self._new, PLAN) is None:
            await self._pin(pieces)
        stored = RestorePlan(**await agree_on(self._new, PLAN, asdict(self._plan)))
        if stored.restore_id != self._plan.restore_id:
            await self._adopt(stored)  # another node was quicker
        directory = DataDirectory(self._config, disk, store, self._new, self._plan)
        directory.begin()
        try:
            result = self._result or await self._copy(pieces, progress)
        except CorruptObject as error:
            raise RestoreRefused(f"a copy in {self._new.url} is damaged: {error}. Begin again with an empty prefix") from error
        if result["restore_id"] != self._plan.restore_id:  # the store ignores conditions, and two nodes began at once
            raise RestoreRefused(
                f"{self._new.url} has two restores: begin again with an empty prefix, and one node before the others"
            )
        self.report = RestoreReport(**result["report"])
        logs = [LocalLog(*log) for log in result["logs"]]
        await directory.fill(load_image(result["metadata"]), logs, progress("local logs to the disk", None))

    async def _new_plan(self, wall_ms: int) -> RestorePlan:
        """Make a plan from the newest heads under the old prefix, or return the one that another node has just stored.

        Raises RestoreRefused if the new prefix has other objects, or the new cluster has the id of the old one.
        """
        config = self._config
        if await self._is_used():
            if stored := await read_document(self._new, PLAN):  # another node has just begun
                return RestorePlan(**stored)
            raise RestoreRefused(f"{self._new.url} is not empty: remote_storage_url must name a new prefix")
        defaults = dict(config.broker_defaults)
        blank = RestorePlan(
            str(uuid4()), **self._shared_options(), broker_defaults=defaults, wall_ms=wall_ms, metadata=b"", metadata_ms=0
        )
        plan = await self._with_newest(replace(blank, object_bytes=config.remote_object_bytes), None)
        if load_image(plan.metadata).cluster_id == config.cluster_id:
            raise RestoreRefused(
                f"the old cluster has the id {config.cluster_id!r}: set another cluster_id, so that no old node can join"
            )
        return plan

    async def _is_used(self) -> bool:
        """Return whether the new prefix has any objects, apart from pinned pieces, which are stored before the plan."""
        if any(not PIECES.startswith(f"{name}/") for name in await self._new.folders()):
            return True
        return any(not listed.key.startswith(PIECES) for listed in await self._new.list())

    async def _with_newest(self, plan: RestorePlan, pin: Pin | None) -> RestorePlan:
        """Return the plan with the newest metadata and heads from the old prefix.

        If a partition's head is missing, everything is read again after a pause: a head counts as lost only if it is missing
        twice.
        """
        for _ in range(READINGS_MAX):
            metadata, key, damaged = await read_metadata(self._old)
            heads = await read_heads(self._old, pin)
            plan = replace(plan, metadata=metadata, metadata_ms=key.written_ms)
            plan = replace(plan, heads=heads.sound, damaged_heads=damaged + heads.damaged)
            before, self._headless = self._headless, {source.partition_id for source in survey(plan).sources if source.lacks_head}
            if self._headless <= before:
                break
            await sleep(SETTLING_S)
        return plan

    async def _pin(self, pieces: Pieces) -> None:
        """Copy the pieces of all backups to the new prefix, and update the plan to the heads that were read meanwhile.

        After a long copy the heads are far apart in time, so it reads them again and copies what is new.
        """
        for _ in range(READINGS_MAX):
            size = pieces.size
            plan = await self._with_newest(self._plan, pieces.pin)
            if pieces.size - size <= STEP_BYTES:
                break
        if plan != self._plan:
            await self._adopt(plan)
            self._check_damage(self._survey.damage if self._survey else ())

    def _shared_options(self) -> dict[str, Any]:
        """Return this command's values for the fields of the plan that must be the same on all nodes."""
        voters = sorted(self._config.voter_addresses)
        nodes = sorted(set(self._choice.nodes or voters))
        if missing := sorted({*voters, self._config.node_id} - set(nodes)):
            raise RestoreRefused(
                f"node {missing[0]} is not among the nodes {nodes}: name all nodes of the new cluster with --nodes"
            )
        cluster = {"cluster_id": self._config.cluster_id, "nodes": nodes, "voters": voters}
        options = {name: getattr(self._choice, name) for name in ("allow_deletion", "keep_partial_transactions")}
        return {"source": self._old.url, **cluster, **options}

    async def _adopt(self, plan: RestorePlan) -> None:
        """Make `plan` the plan of this run. Load its result if the copy is complete; otherwise survey the old prefix.

        Raises RestoreRefused if the plan was made with other options, or by a version that did not merge objects.
        """
        for name, value in self._shared_options().items():
            if getattr(plan, name) != value:
                raise RestoreRefused(f"the restore into {self._new.url} was begun with {name} {getattr(plan, name)}, not {value}")
        self._plan, self._result = plan, await read_document(self._new, RESULT)
        if self._result is not None:
            self.report = RestoreReport(**self._result["report"])
        elif not plan.object_bytes:
            advice = "finish it with that version, or begin again with an empty prefix and empty directories"
            raise RestoreRefused(f"the restore into {self._new.url} was begun by an earlier version of quorumlog: {advice}")
        else:
            self._survey = survey(plan)
            await salvage_heads(self._old, self._survey, plan.metadata_ms)

    def _check_damage(self, damage: Sequence[str]) -> None:
        """Raise RestoreRefused if any objects are unusable, unless the operator has chosen --skip-damaged."""
        if damage and not self._choice.skip_damaged:
            advice = "Put these objects back, or restore the rest with --skip-damaged"
            raise RestoreRefused("\n".join([f"{counted(len(damage), 'object')} cannot be used. {advice}:", *damage]))

    async def _transfer(self, inventory: Survey, pieces: Pieces, progress: Progress) -> list[CopiedPartition]:
        """Copy the objects of all partitions to the new prefix, and add the damage that this finds to the survey."""
        advance = progress("objects to the new prefix", sum(topic["bytes"] for topic in self.report.topics))
        transfer = ObjectTransfer(self._old, self._new, pieces, self._plan, inventory, advance)
        partitions = await transfer.run(accepts_damage=self._choice.skip_damaged)
        inventory.measure()
        inventory.damage += [line for copied in partitions for line, _ in copied.progress.lost.values()] + sorted(
            transfer.lost_event_ids
        )
        if inventory.coverage is not None and _lacks_watermarks(self._plan, partitions):
            effect = "without it, the last transactions can be restored in part"
            inventory.damage.append(f"{self._old.url}/{WATERMARKS_FOLDER} is empty or damaged; {effect}")
            inventory.coverage = None
        self._check_damage(inventory.damage)
        return partitions

    async def _copy(self, pieces: Pieces, progress: Progress) -> dict[str, Any]:
        """Build the new cluster's state under the new prefix: transfer, cut, completion and metadata.

        Returns the result document that all nodes use, which is another node's if that one finished first.
        """
        inventory = self._survey
        plan = self._plan
        assert inventory is not None
        partitions = await self._transfer(inventory, pieces, progress)
        inventory.left_out += possible_losses(inventory, partitions)
        cutting = CutStep(self._new, inventory, partitions)
        cut = await cutting.find(keeps_all=plan.keep_partial_transactions)
        inventory.left_out += losses_of(cut, inventory)
        inventory.left_out += [
            f"possibly complete transactions, because {self._old.url}/{key} is damaged; --keep-partial-transactions keeps them"
            for key in plan.damaged_heads
            if cut.removed and key.startswith(WATERMARKS_FOLDER)
        ]
        await cutting.apply(cut)
        inventory.measure()
        report = report_of(plan, inventory)
        completion = Completion(self._new, plan)
        await completion.run(partitions)
        report.groups = len(completion.groups)
        report.aborted_transactions = sum(
            len(copied.progress.trace.open_transactions) - len(copied.committed) for copied in partitions
        )
        report.notes += [
            f"group {group} had read beyond what is restored: it continues at the end"
            for group in sorted(completion.groups_ahead)
        ]
        logs = [
            LocalLog(copied.source.topic, copied.source.partition_id[1], copied.start_offset, copied.pieces, copied.event_ids)
            for copied in partitions
        ]
        result = {
            "restore_id": plan.restore_id,
            "metadata": dump_image(restored_image(plan, inventory, partitions)),
            "logs": [log for log in logs if log.start_offset or log.pieces],
            "report": asdict(report),
        }
        await self._new.put_verified(owner_key(plan.bucket_id), json.dumps({"cluster_id": plan.cluster_id}).encode())
        stored: dict[str, Any] = await agree_on(self._new, RESULT, result)
        return stored


def check_prefixes(old_url: str, new_url: str) -> None:
    """Verify that the new cluster has a prefix which does not overlap the old one. Raises RestoreRefused or ObjectStoreError."""
    if not new_url:
        raise RestoreRefused("the new cluster needs a prefix of its own: set remote_storage_url")
    old = parse_object_url(old_url)
    new = parse_object_url(new_url)
    if old.overlaps(new):
        raise RestoreRefused(f"remote_storage_url is {new}, which overlaps {old}: a restored cluster needs a prefix of its own")


def _lacks_watermarks(plan: RestorePlan, partitions: Sequence[CopiedPartition]) -> bool:
    """Return whether the plan has no upload watermarks, although transactions are so old that the cluster must have stored some.

    A copy of a live bucket can miss them, because their key changes. Each expired marker would then count as lost.
    """
    newest_ms = max((copied.progress.trace.newest_ms for copied in partitions), default=0)
    is_old = any(copied.progress.doubted_ms < newest_ms - FIRST_WATERMARK_MS for copied in partitions)
    return is_old and not any(key.startswith(WATERMARKS_FOLDER) for key in plan.heads)
