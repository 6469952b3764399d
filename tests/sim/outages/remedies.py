"""A simulated operator that runs the runbook's commands when the cluster cannot recover by itself."""

from typing import TYPE_CHECKING

from quorumlog.admin import Admin
from quorumlog.admin.errors import AdminError
from quorumlog.metadata.image import NO_LEADER, PartitionState
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.reports import CorruptRecords
from tests.sim.blocking import blocking

from .committed import CommittedBatches
from .disks import batches_with_journaled, segment_paths

if TYPE_CHECKING:
    from .world import OutageWorld

GIVEN_UP_WITHIN_S = 5.0
LEADER_EPOCH_MAX = 2**31 - 1


class Remedies:
    """A simulated operator that forces unclean elections and gives up lost records when nothing else helps."""

    def __init__(self, world: OutageWorld) -> None:
        self._world = world
        self._admin = Admin([f"{world.kafka_host}-{node_id}:19092" for node_id in world.last_copies.reachable])

    def close(self) -> None:
        self._admin.close()

    async def apply(self) -> None:
        """Run the recovery commands that the cluster needs now. The next call retries any that fail."""
        try:
            await self._elect_uncleanly()
            await self._give_up()
        except AdminError as error:
            self._world.note(f"the operator's command fails: {error}")

    async def _elect_uncleanly(self) -> None:
        """Elect a leader for each partition that has none, and may wait for a node that never returns."""
        world = self._world
        for key, state in list(world.watch.model.states.items()):
            tp = TopicPartition(world.watch.model.newest.topic_names[key[0]], state.partition)
            if state.leader == NO_LEADER and not self._must_continue(tp, state):
                world.note(f"the operator elects uncleanly in {tp}: ISR {state.isr}, ELR {state.elr}, {state.torn_tails}")
                world.struck["operator: unclean election"] += 1
                world.elections.on_requested(key)
                await blocking(self._admin.moves.elect, [tp], unclean=True)

    def _must_continue(self, tp: TopicPartition, state: PartitionState) -> bool:
        """Return whether the partition has to elect a leader by itself.

        That needs one complete replica without a torn tail, or two with. A replica that was complete under the last leader, and
        whose disk no fault has touched, counts as complete whatever the controller says.
        """
        world = self._world
        committed = world.last_copies.partitions.get(tp)
        harmed = set() if committed is None else committed.harmed
        untouched = world.elections.complete_when_led[state.topic_id, state.partition] - harmed
        complete = {*state.isr, *state.elr, *untouched} & world.last_copies.reachable.keys()
        return len(complete) > 1 or bool(complete - {torn_tail.node_id for torn_tail in state.torn_tails})

    async def _give_up(self) -> None:
        """Give up the corrupt ranges whose repair has stalled, if no reachable log can repair them."""
        world = self._world
        if not any(machine.node.range_repairs.corrupt_partitions() for machine in world.machines.values() if machine.node):
            return
        topics = sorted(world.watch.model.newest.topics)
        reported = [records for topic in topics for records in await blocking(self._admin.logs.corrupt_records, topic)]
        if lost := [records for records in reported if records.problem and (self._is_lost(records) or self._differs(records))]:
            world.note(f"the operator gives up {'; '.join(f'{records} on node {records.node}' for records in lost)}")
            world.struck["operator: give up"] += 1
            for records in lost:
                if world.last_copies.partitions[TopicPartition(records.topic, records.partition)].is_compacted:
                    world.watch.model.given_up.add((world.watch.model.newest.topics[records.topic].topic_id, records.partition))
            await blocking(self._admin.logs.give_up, lost, stalled_s=GIVEN_UP_WITHIN_S)

    def _differs(self, records: CorruptRecords) -> bool:
        """Return whether the node has found a copy that is compacted differently. It uses one only when the range is given up."""
        committed = self._world.last_copies.partitions[TopicPartition(records.topic, records.partition)]
        return committed.is_compacted and "has a copy that differs" in records.problem

    def _is_lost(self, records: CorruptRecords) -> bool:
        """Return whether an offset of the range was never committed, or has a committed batch that is in no reachable log."""
        last_copies = self._world.last_copies
        committed = last_copies.partitions[TopicPartition(records.topic, records.partition)]
        in_logs = last_copies.in_logs(committed)
        epoch_min, epoch_max = self._epochs_around(records, committed)
        headers = {batch: header for batch, header in committed.headers.items() if epoch_min <= header.leader_epoch <= epoch_max}
        for offset in range(records.start_offset, records.end_offset):
            batches = {batch for batch, header in headers.items() if header.base_offset <= offset < header.next_offset}
            if not batches or not batches <= in_logs:
                return True
        return False

    def _epochs_around(self, records: CorruptRecords, committed: CommittedBatches) -> tuple[int, int]:
        """Return the leader epochs of the valid batches before and after a corrupt range.

        Leader epochs never fall within a log, so a batch whose epoch is not between them belongs to another history.
        """
        last_copies = self._world.last_copies
        disk = last_copies.reachable[records.node].disk
        headers = [
            located.header
            for path in segment_paths(disk, committed.log_name)
            for located in batches_with_journaled(disk, path)
            if located.data not in last_copies.forged
        ]
        epochs_before = [header.leader_epoch for header in headers if header.next_offset <= records.start_offset]
        epochs_after = [header.leader_epoch for header in headers if header.base_offset >= records.end_offset]
        return max(epochs_before, default=0), min(epochs_after, default=LEADER_EPOCH_MAX)
