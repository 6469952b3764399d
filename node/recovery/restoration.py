"""One node's run of a restore, from the checks to the formatted directory. After an interruption the next run continues."""

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from typing import Any
from uuid import uuid4

from quorumlog.host.object_urls import parse_object_url
from quorumlog.host.objects import ObjectExists, ObjectStore
from quorumlog.host.ports import Disk, KVStore
from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.partitions.remote.horizons import HORIZONS
from quorumlog.partitions.remote.layout import owner_key
from quorumlog.partitions.remote.sealed import CorruptObject
from quorumlog.raft.identity import RESTORE_KEY, read_identity
from quorumlog.wire.ids import NodeId

from ..config import NodeConfig
from .copied import Copied
from .copying import Copy
from .cutting import Cutting
from .disk import DataDirectory, LocalLog, check_first_directory, restore_id_of
from .image import restored_image
from .plan import PLAN, RESULT, Plan, Refused, encode_document, read_document
from .report import Report, expected_cut, losses_of, possible_losses, report_of
from .survey import Survey, read_heads, read_metadata, survey

Progress = Callable[[str, int | None], Callable[[int], None]]  # begins a step of so many bytes, and returns what advances it

FIRST_HORIZON_MS = 3_600_000  # after its first transaction, a cluster has recorded horizons by then


@dataclass(frozen=True, slots=True)
class Choice:
    """The options of the command."""

    nodes: Sequence[NodeId] = ()  # default: the voters
    allow_deletion: bool = False
    skip_damaged: bool = False
    keep_partial_transactions: bool = False


class Restoration:
    """Call `prepare`, which changes nothing, and then `run`. They raise Refused, ObjectStoreError or StorageError."""

    def __init__(self, config: NodeConfig, choice: Choice, *, old: ObjectStore, new: ObjectStore) -> None:
        self._config, self._choice, self._old, self._new = config, choice, old, new
        self._survey: Survey | None = None
        self._result: dict[str, Any] | None = None
        self.report: Report

    async def prepare(self, store: KVStore | None, wall_ms: int) -> None:
        """`store` is that of the data directory, if it has one."""
        stored = await read_document(self._new, PLAN)
        begun = None if store is None else restore_id_of(store)
        if store is not None and begun is None and read_identity(store) is not None:
            raise Refused(f"{self._config.data_dir} is formatted already: a restore needs an empty directory")
        if begun is not None and begun != (stored or {}).get("restore_id"):
            raise Refused(f"{self._config.data_dir} belongs to a restore into another prefix: a restore needs an empty directory")
        await self._adopt(Plan(**stored) if stored else await self._new_plan(wall_ms))
        await check_first_directory(self._new, self._config.node_id, None if store is None else store.get(RESTORE_KEY))

    def preview(self) -> None:
        """In place of `run`: add to the report what is known about the cut without the records."""
        if self._survey is not None:
            self.report.notes += expected_cut(self._plan, self._survey)

    async def run(self, disk: Disk, store: KVStore, progress: Progress) -> None:
        self._check_damage()
        with suppress(ObjectExists):
            if await read_document(self._new, PLAN) is None:
                await self._new.put(PLAN, encode_document(asdict(self._plan)), create_only=True)
        if (stored := Plan(**await read_document(self._new, PLAN))).restore_id != self._plan.restore_id:
            await self._adopt(stored)  # another node was quicker
        directory = DataDirectory(self._config, disk, store, self._new, self._plan)
        directory.begin()
        try:
            result = self._result or await self._copy(progress)
        except CorruptObject as error:
            raise Refused(f"a copy in {self._new.url} is damaged: {error}. Begin again with an empty prefix") from error
        if result["restore_id"] != self._plan.restore_id:  # the store ignores conditions, and two nodes began at once
            raise Refused(f"{self._new.url} has two restores: begin again with an empty prefix, and one node before the others")
        self.report = Report(**result["report"])
        logs = [LocalLog(*log) for log in result["logs"]]
        await directory.fill(load_image(result["metadata"]), logs, progress("local logs to the disk", None))

    async def _new_plan(self, wall_ms: int) -> Plan:
        config = self._config
        if await self._new.folders() or await self._new.list():
            if stored := await read_document(self._new, PLAN):  # another node has just begun
                return Plan(**stored)
            raise Refused(f"{self._new.url} is not empty: remote_storage_url must name a new prefix")
        metadata, metadata_ms = await read_metadata(self._old)
        if load_image(metadata).cluster_id == config.cluster_id:
            raise Refused(
                f"the old cluster has the id {config.cluster_id!r}: set another cluster_id, so that no old node can join"
            )
        return Plan(
            str(uuid4()),
            **self._wanted(),
            broker_defaults=dict(config.broker_defaults),
            wall_ms=wall_ms,
            metadata=metadata,
            metadata_ms=metadata_ms,
            heads=await read_heads(self._old),
        )

    def _wanted(self) -> dict[str, Any]:
        """What must be the same in the commands of all nodes."""
        voters = sorted(self._config.voter_addresses)
        nodes = sorted(set(self._choice.nodes or voters))
        if missing := sorted({*voters, self._config.node_id} - set(nodes)):
            raise Refused(f"node {missing[0]} is not among the nodes {nodes}: name all nodes of the new cluster with --nodes")
        cluster = {"cluster_id": self._config.cluster_id, "nodes": nodes, "voters": voters}
        options = {name: getattr(self._choice, name) for name in ("allow_deletion", "keep_partial_transactions")}
        return {"source": self._old.url, **cluster, **options}

    async def _adopt(self, plan: Plan) -> None:
        for name, value in self._wanted().items():
            if getattr(plan, name) != value:
                raise Refused(f"the restore into {self._new.url} was begun with {name} {getattr(plan, name)}, not {value}")
        self._plan, self._result = plan, await read_document(self._new, RESULT)
        if self._result is not None:
            self.report = Report(**self._result["report"])
        else:
            self._survey = await survey(self._old, plan)
            self.report = report_of(plan, self._survey)

    def _check_damage(self) -> None:
        if self.report.damage and not self._choice.skip_damaged:
            advice = "Put these objects back, or restore the rest with --skip-damaged"
            raise Refused("\n".join([f"{len(self.report.damage)} objects cannot be used. {advice}:", *self.report.damage]))

    async def _copy(self, progress: Progress) -> dict[str, Any]:
        found, plan, report = self._survey, self._plan, self.report
        assert found is not None
        size = sum(one.size for source in found.sources for one in source.objects())
        copy = Copy(self._old, self._new, plan, found, progress("objects to the new prefix", size))
        partitions = await copy.transfer(found.sources)
        named = {line.partition(" ")[0] for line in report.damage}
        report.damage += [
            line for one in partitions for line, _ in one.progress.lost.values() if line.partition(" ")[0] not in named
        ]
        report.damage += sorted(copy.lost_event_ids)
        if found.reach is not None and _lacks_horizons(plan, partitions):
            report.damage.append(
                f"{self._old.url}/{HORIZONS} is empty; without it, the last transactions can be restored in part"
            )
            found.reach = None
        self._check_damage()
        found.left_out += possible_losses(found, partitions)
        cutting = Cutting(self._new, found, partitions)
        cut = await cutting.find(keeps_all=plan.keep_partial_transactions)
        found.left_out += losses_of(cut, found)
        await cutting.apply(cut)
        report = report_of(plan, found)
        await copy.complete(partitions)
        report.groups = len(copy.groups)
        report.aborted_transactions = sum(len(one.progress.trace.open_ones) - len(one.committed) for one in partitions)
        report.notes += [
            f"group {group} had read beyond what is restored: it continues at the end" for group in sorted(copy.groups_ahead)
        ]
        logs = [
            LocalLog(one.source.topic, one.source.place[1], one.start_offset, one.pieces, one.event_ids) for one in partitions
        ]
        result = {
            "restore_id": plan.restore_id,
            "metadata": dump_image(restored_image(plan, found, partitions)),
            "logs": [log for log in logs if log.start_offset or log.pieces],
            "report": asdict(report),
        }
        await self._new.put(owner_key(plan.bucket_id), json.dumps({"cluster_id": plan.cluster_id}).encode())
        with suppress(ObjectExists):
            await self._new.put(RESULT, encode_document(result), create_only=True)
        stored: dict[str, Any] = await read_document(self._new, RESULT)
        return stored


def check_prefixes(old_url: str, new_url: str) -> None:
    """Raises Refused or ObjectStoreError."""
    if not new_url:
        raise Refused("the new cluster needs a prefix of its own: set remote_storage_url")
    old, new = parse_object_url(old_url), parse_object_url(new_url)
    if old.overlaps(new):
        raise Refused(f"remote_storage_url is {new}, which overlaps {old}: a restored cluster needs a prefix of its own")


def _lacks_horizons(plan: Plan, partitions: Sequence[Copied]) -> bool:
    """A copy of a live bucket can miss them, because their key changes. Each expired marker would then count as lost."""
    newest_ms = max((one.progress.trace.newest_ms for one in partitions), default=0)
    is_old = any(one.progress.doubted_ms < newest_ms - FIRST_HORIZON_MS for one in partitions)
    return is_old and not any(key.startswith(HORIZONS) for key in plan.heads)
