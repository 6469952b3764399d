"""Stateful tests that the controller preserves committed records through random crashes, disk losses and moves.

Each replica is modelled as a list of record numbers. The high watermark covers the records that the ISR has flushed, and advances
only while the ISR has `min.insync.replicas` members. Every new leader must have all committed records, unless an unclean election
was requested.
"""

from itertools import count
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from quorumlog.metadata.codec import decode_batch, encode_records
from quorumlog.metadata.configs.balance import DATA_ENABLE
from quorumlog.metadata.configs.maintenance import NODE_LISTS, decommissioned_nodes, drained_nodes
from quorumlog.metadata.configs.topic import effective_min_isr
from quorumlog.metadata.controller import Controller, ControllerConfig, ControllerResult
from quorumlog.metadata.image import CLUSTER_DEFAULT, NO_LEADER, Endpoint, Image, PartitionState, TornTail
from quorumlog.metadata.machine import MetadataMachine, dump_image, load_image
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.replicas.requests import ReportLoads
from quorumlog.metadata.requests import (
    NOT_YET,
    AllocateProducerIds,
    AllocateProducerIdsReply,
    AlterConfigs,
    AlterIsr,
    AlterIsrReply,
    AlterReassignments,
    BrokerHeartbeat,
    ConfigChange,
    ConfigOperation,
    CreatePartitions,
    CreateTopics,
    DeleteTopics,
    ElectLeaders,
    IsrProposal,
    NewPartitions,
    NewTopic,
    Reassignment,
    RegisterBroker,
    ReportDamage,
    ReportDamageReply,
    Request,
    ResourceChanges,
    TopicReference,
    UnregisterBroker,
)
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.sorting import examples

from .given import uuid

NODE_IDS = (1, 2, 3, 4)
NODES = st.sampled_from(NODE_IDS)
TOPICS = st.sampled_from(["a", "b"])
ADD, REMOVE = ConfigOperation.APPEND, ConfigOperation.SUBTRACT
Key = tuple[Any, int]
Log = list[int]


class ControllerStateMachine(RuleBasedStateMachine):
    """A Hypothesis state machine that runs a controller against a model of the replicas' logs."""

    def __init__(self) -> None:
        super().__init__()
        self.now = 0.0
        self.numbers = count(1)
        self.disks: dict[int, int] = {}  # node -> storage number
        self.incarnations: dict[int, int] = {}
        self.running: set[int] = set()
        self.logs: dict[tuple[Key, int], Log] = {}  # (partition, storage number) -> flushed records
        self.committed: dict[Key, Log] = {}
        self.incomplete: set[Key] = set()  # a disk or a replica was lost, so nobody may be left who is complete
        self.producer_ids = 0
        self.machine = MetadataMachine("test", lambda image, records: None)
        self.controller = self.new_controller()

    def new_controller(self) -> Controller:
        config = ControllerConfig(broker_defaults={"min.insync.replicas": "2", "default.replication.factor": "3"})
        return Controller(self.machine.image, now=self.now, config=config, new_uuid=lambda: uuid(0x9000 + next(self.numbers)))

    # --- one decision: the controller's image, the log's and a snapshot's are the same

    def apply_decision(self, decision: ControllerResult) -> None:
        before = self.machine.image
        command = encode_records(decision.records)
        assert decode_batch(command)[0] == decision.records
        self.machine.apply(before.index + 1, 1, command)
        image = self.machine.image
        assert dump_image(load_image(dump_image(image))) == dump_image(image)
        self.compare_with_controller(image)
        for key, state in partitions(image).items():
            self.check_step(partitions(before).get(key), state)

    def compare_with_controller(self, image: Image) -> None:
        ours = self.controller.image
        assert (ours.brokers, ours.topics, ours.topic_names) == (image.brokers, image.topics, image.topic_names)
        assert (ours.topic_configs, ours.broker_configs) == (image.topic_configs, image.broker_configs)
        assert (ours.next_producer_id, ours.next_broker_epoch) == (image.next_producer_id, image.next_broker_epoch)

    def check_step(self, old: PartitionState | None, new: PartitionState) -> None:
        key = (new.topic_id, new.partition)
        if old is None:
            self.committed[key] = []
            return
        assert (new.partition_epoch > old.partition_epoch) == (new != old)
        gone = set(old.replicas) - set(new.replicas)
        assert (new.leader_epoch > old.leader_epoch) == (new.leader != old.leader or bool(gone))
        if not self.is_reassigning and not self.is_balanced() and decommissioned_nodes(self.machine.image).isdisjoint(old.target):
            assert set(new.replicas) in (set(old.replicas), set(old.target)), (old, new)
        for node in gone & self.running:  # a node that is down keeps its files, and may restart with them
            self.log(key, node).clear()
        if (
            key in self.incomplete and old.torn_tails and not new.torn_tails
        ):  # the others lost their disks since: what is left counts
            for node in (*new.isr, *new.elr):
                self.committed[key] = self.committed[key][: common_length(self.log(key, node), self.committed[key])]
        has_come_in = bool(gone) and not self.is_reassigning and set(new.isr) == set(old.target)  # with the end of a move
        if new.leader not in (old.leader, NO_LEADER, *old.isr, *old.elr, *self.proposed) and not has_come_in:
            assert self.unclean_allowed, (old, new)
            held = self.log(key, new.leader)
            self.committed[key] = self.committed[key][: common_length(held, self.committed[key])]

    unclean_allowed = False
    is_reassigning = False
    proposed: tuple[int, ...] = ()  # as ISR by the leader: its commits wait for these already

    def is_balanced(self) -> bool:
        return DATA_ENABLE in self.machine.image.broker_configs.get(CLUSTER_DEFAULT, {})

    def submit(self, request: Request) -> ControllerResult | None:
        try:
            decision = self.controller.decide(request, self.now)
        except ClusterError:
            return None
        self.apply_decision(decision)
        return decision

    def log(self, key: Key, node: int) -> Log:
        return self.logs.setdefault((key, self.disks[node]), [])

    def epoch(self, node: int) -> int:
        broker = self.controller.image.brokers.get(node)
        return broker.broker_epoch if broker is not None else -1

    # --- brokers

    @initialize()
    def begin(self) -> None:
        for node in (1, 2, 3):
            self.come_back(node, ready=True)
        self.submit(CreateTopics((NewTopic("a", 1, 3), NewTopic("b", 1, 2))))

    @rule(node=NODES, ready=st.sampled_from([True, True, True, False]))
    def come_back(self, node: int, ready: bool) -> None:
        """Start or restart a node, and register it. Unless `ready` is true, the node stays fenced."""
        self.disks.setdefault(node, next(self.numbers))
        storage, incarnation = uuid(self.disks[node]), uuid(next(self.numbers))
        known = self.controller.image.brokers.get(node)
        if known is None or known.storage_id != storage:
            self.incomplete |= {key for key, state in partitions(self.controller.image).items() if node in state.replicas}
        address = Endpoint("localhost", 1)
        decision = self.submit(RegisterBroker(node, incarnation, storage, address, address))
        if decision is not None and decision.reply.broker_epoch == NOT_YET:  # it must wait for the others, and try again
            self.running.discard(node)
        elif decision is not None:
            self.running.add(node)
            assert not self.controller.image.is_live(node)
        if ready:
            self.heartbeat(node, want_shutdown=False)

    @rule(node=NODES, fresh_disk=st.sampled_from([False, False, True]), noticed=st.sampled_from([True, True, False]))
    def die(self, node: int, fresh_disk: bool, noticed: bool) -> None:
        """Kill a node, replace its disk if `fresh_disk`, and notify the controller if `noticed`."""
        self.running.discard(node)
        if fresh_disk:
            self.disks[node] = next(self.numbers)
        if noticed:
            self.apply_decision(self.controller.on_process_gone(node, self.now))

    @rule(node=NODES, want_shutdown=st.sampled_from([False, False, False, True]))
    def heartbeat(self, node: int, want_shutdown: bool) -> None:
        if node in self.running:
            self.submit(BrokerHeartbeat(node, self.epoch(node), caught_up=True, want_shutdown=want_shutdown))

    @rule(seconds=st.sampled_from([0.1, 1.0, 2.0, 400.0]))
    def let_time_pass(self, seconds: float) -> None:
        """Advance the clock while running brokers send heartbeats and the sessions of dead brokers expire."""
        end = self.now + seconds
        for _ in range(8):
            self.now = min(end, max(self.now + 0.001, self.controller.next_deadline()))
            self.apply_decision(self.controller.tick(self.now))
            for node in sorted(self.running):
                self.heartbeat(node, want_shutdown=False)
                self.submit(ReportLoads(node, self.epoch(node), ()))
        self.now = end

    @rule()
    def change_controllers(self) -> None:
        """Fail over to a new controller, which starts from a snapshot of the committed image."""
        self.machine.restore(self.machine.image.index, b"".join(self.machine.dump()))
        self.controller = self.new_controller()

    # --- topics and settings

    @rule(name=st.sampled_from(["", "a", "b"]), value=st.sampled_from(["1", "2", "3"]))
    def alter_min_isr(self, name: str, value: str) -> None:
        kind = ResourceKind.TOPIC if name else ResourceKind.BROKER
        change = ConfigChange("min.insync.replicas", ConfigOperation.SET, value)
        self.submit(AlterConfigs((ResourceChanges(kind, name, (change,)),)))

    @rule(data=st.data())
    def administer(self, data: st.DataObject) -> None:
        """Perform a random admin operation. The operations share one rule so that Hypothesis does not pick them too often."""
        operation = data.draw(
            st.sampled_from(
                [self.unregister, self.create_topic, self.grow_topic, self.delete_topic, self.elect, self.allocate_producer_ids]
            )
        )
        operation(data)

    def unregister(self, data: st.DataObject) -> None:
        node = data.draw(NODES)
        if node not in self.running:
            self.submit(UnregisterBroker(node))

    def create_topic(self, data: st.DataObject) -> None:
        self.submit(CreateTopics((NewTopic(data.draw(TOPICS), 1, data.draw(st.integers(1, 4))),)))

    def grow_topic(self, data: st.DataObject) -> None:
        self.submit(CreatePartitions((NewPartitions(data.draw(TOPICS), 2),)))

    def delete_topic(self, data: st.DataObject) -> None:
        self.submit(DeleteTopics((TopicReference("b"),)))

    @rule(
        node=NODES, key=st.sampled_from(NODE_LISTS), operation=st.sampled_from([ConfigOperation.APPEND, ConfigOperation.SUBTRACT])
    )
    def take_out_of_service(self, node: int, key: str, operation: ConfigOperation) -> None:
        """Drain or decommission a node, or return it to service."""
        change = ConfigChange(key, operation, str(node))
        self.submit(AlterConfigs((ResourceChanges(ResourceKind.BROKER, "", (change,)),)))

    @rule(operation=st.sampled_from([ConfigOperation.SET, ConfigOperation.SET, ConfigOperation.DELETE]))
    def balance(self, operation: ConfigOperation) -> None:
        """Enable or disable automatic replica balancing."""
        self.is_reassigning = True
        change = ConfigChange(DATA_ENABLE, operation, "true")
        self.submit(AlterConfigs((ResourceChanges(ResourceKind.BROKER, "", (change,)),)))
        self.is_reassigning = False

    def elect(self, data: st.DataObject) -> None:
        preferred = data.draw(st.booleans())
        self.unclean_allowed = not preferred
        self.submit(ElectLeaders(preferred))
        self.unclean_allowed = False

    @rule(data=st.data())
    def move(self, data: st.DataObject) -> None:
        """Start, replace or cancel the reassignment of a random partition."""
        image = self.controller.image
        name, key = data.draw(st.sampled_from([(name, key) for key, name in sorted(names(image).items(), key=str)]))
        target = data.draw(st.none() | st.lists(NODES, min_size=1, max_size=4, unique=True).map(tuple))
        self.is_reassigning = True
        self.submit(AlterReassignments((Reassignment(name, key[1], target),)))
        self.is_reassigning = False
        state = partitions(self.controller.image)[key]
        if target is None:
            assert not state.is_moving or state == partitions(image)[key], "cancelled, or refused"
        elif set(target) <= set(image.brokers):
            assert state.target == target

    def allocate_producer_ids(self, data: st.DataObject) -> None:
        node = data.draw(NODES)
        decision = self.submit(AllocateProducerIds(node, self.epoch(node)))
        if decision is not None:
            assert isinstance(decision.reply, AllocateProducerIdsReply)
            assert decision.reply.first == self.producer_ids
            self.producer_ids += decision.reply.count

    # --- replication

    def led(self) -> list[tuple[str, PartitionState]]:
        """Return the topic name and state of each partition whose leader is running."""
        image = self.controller.image
        return [
            (name, topic.partitions[index])
            for name, topic in sorted(image.topics.items())
            for index in sorted(topic.partitions)
            if topic.partitions[index].leader in self.running
        ]

    def somebody_leads(self) -> bool:
        return bool(self.led())

    def can_follow(self, node: int) -> bool:
        return node in self.running and self.controller.image.is_live(node)

    @rule(lagging=st.sampled_from([0, 0, 1, 2, 3]))
    def produce(self, lagging: int) -> None:
        """Append a record on each leader, replicate it to all live followers but `lagging`, and commit if possible."""
        for name, state in self.led():
            key = (state.topic_id, state.partition)
            leader_log = self.log(key, state.leader)
            leader_log.append(next(self.numbers))
            for follower in state.replicas:
                if self.can_follow(follower) and follower != lagging:
                    self.log(key, follower)[:] = leader_log
            self.commit(name, state)

    def commit(self, name: str, state: PartitionState) -> None:
        if len(state.isr) < effective_min_isr(self.controller.image, name, len(state.original), {}):
            return
        key = (state.topic_id, state.partition)
        leader_log = self.log(key, state.leader)
        high_watermark = min(common_length(leader_log, self.log(key, member)) for member in state.isr)
        if high_watermark > len(self.committed[key]):
            self.committed[key] = leader_log[:high_watermark]

    @rule(dropped=st.sampled_from([0, 0, 1, 2, 3]))
    def change_isr(self, dropped: int) -> None:
        """Make each leader propose an ISR that adds its live followers and omits the node `dropped`."""
        for _, state in self.led():
            key = (state.topic_id, state.partition)
            members = {state.leader}
            for follower in state.replicas:
                if follower == dropped or follower == state.leader:
                    continue
                if self.can_follow(follower) and not self.controller.image.brokers[follower].in_shutdown:
                    self.log(key, follower)[:] = self.log(key, state.leader)
                    members.add(follower)
                elif follower in state.isr:
                    members.add(follower)
            self.propose(state, tuple(sorted(members)))

    def propose(self, state: PartitionState, members: tuple[int, ...]) -> None:
        asked = IsrProposal(
            topic_id=state.topic_id,
            partition=state.partition,
            leader_epoch=state.leader_epoch,
            partition_epoch=state.partition_epoch,
            new_isr=members,
            broker_epochs=tuple(self.epoch(member) for member in members),
        )
        self.proposed = members
        decision = self.submit(AlterIsr(state.leader, self.epoch(state.leader), (asked,)))
        self.proposed = ()
        assert decision is not None and isinstance(decision.reply, AlterIsrReply)
        (result,) = decision.reply.partitions
        assert result.error_code is ErrorCode.none and result.state is not None, result
        assert result.state.isr in (members, tuple(sorted(state.target)))

    @precondition(somebody_leads)
    @rule(data=st.data())
    def find_damage(self, data: st.DataObject) -> None:
        """Report a random replica as damaged, and clear its log if the controller excludes it."""
        _, state = data.draw(st.sampled_from(self.led()))
        node = data.draw(st.sampled_from(state.replicas))
        if node not in self.running:
            return
        decision = self.submit(ReportDamage(node, self.epoch(node), state.topic_id, state.partition))
        if decision is not None:
            assert isinstance(decision.reply, ReportDamageReply)
            if decision.reply.excluded:
                self.log((state.topic_id, state.partition), node).clear()
                self.incomplete.add((state.topic_id, state.partition))

    @rule(data=st.data(), power_fails_for=st.sampled_from([NODE_IDS, NODE_IDS[:2], NODE_IDS[1:]]))
    def fail_power(self, data: st.DataObject, power_fails_for: tuple[int, ...]) -> None:
        """Cut the power of the given nodes, and restart them in random order with torn tails.

        One of the nodes may also lose acknowledged records.
        """
        for node in power_fails_for:
            self.die(node, fresh_disk=False, noticed=data.draw(st.booleans()))
        rotten = data.draw(st.sampled_from(power_fails_for))
        for node in data.draw(st.permutations(power_fails_for)):
            self.disks.setdefault(node, next(self.numbers))
            self.come_back(node, ready=False)
            for key, state in sorted(partitions(self.controller.image).items(), key=str):
                if node in self.running and node in state.replicas and (node == rotten or data.draw(st.booleans())):
                    self.torn_tail(key, state, node, is_rotten=node == rotten)
            self.heartbeat(node, want_shutdown=False)

    def torn_tail(self, key: Key, state: PartitionState, node: int, *, is_rotten: bool) -> None:
        """Report a torn tail for a replica, after dropping half of its log if `is_rotten`.

        Records are dropped only if another replica has all committed records. Otherwise no decision could save them.
        """
        held, committed = self.log(key, node), self.committed[key]
        others = [self.log(key, other) for other in {*state.isr, *state.elr} - {node}]
        if is_rotten and any(other[: len(committed)] == committed for other in others):
            del held[len(held) // 2 :]
        # Record numbers rise with leader epochs.
        torn_tail = TornTail(node, held[-1] if held else -1, len(held))
        decision = self.submit(ReportDamage(node, self.epoch(node), *key, torn_tail))
        assert decision is not None and isinstance(decision.reply, ReportDamageReply)
        after = decision.reply.state
        assert decision.reply.excluded == (node not in (*after.isr, *after.elr))

    # --- what always holds

    @invariant()
    def leaders_are_live_members(self) -> None:
        image = self.controller.image
        for state in partitions(image).values():
            assert set(state.isr) | set(state.elr) <= set(state.replicas) and not set(state.isr) & set(state.elr)
            if state.leader != NO_LEADER:
                assert state.leader in state.isr and image.is_live(state.leader), state
                assert not image.brokers[state.leader].in_shutdown

    @invariant()
    def a_leader_is_there_if_one_can_be(self) -> None:
        image = self.controller.image
        for state in partitions(image).values():
            doubtful = {torn_tail.node_id for torn_tail in state.torn_tails}
            complete = {*state.isr, *state.elr}
            assert not doubtful or doubtful < complete, state
            able = [n for n in complete - doubtful if image.is_live(n) and not image.brokers[n].in_shutdown]
            assert (state.leader != NO_LEADER) == bool(able), state

    @invariant()
    def drained_nodes_lead_what_no_other_can(self) -> None:
        image = self.controller.image
        drained = drained_nodes(image)
        for state in partitions(image).values():
            if state.leader in drained:
                able = [n for n in state.isr if image.is_live(n) and not image.brokers[n].in_shutdown]
                assert drained.issuperset(able), state

    @invariant()
    def isr_or_elr_has_a_member(self) -> None:
        for key, state in partitions(self.controller.image).items():
            assert state.isr or state.elr or key in self.incomplete, state

    @invariant()
    def eligible_only_under_min_isr(self) -> None:
        image = self.controller.image
        for name, topic in image.topics.items():
            for state in topic.partitions.values():
                assert not state.elr or len(state.isr) < max(1, effective_min_isr(image, name, len(state.original), {})), state

    @invariant()
    def a_move_ends_when_it_can(self) -> None:
        for state in partitions(self.controller.image).values():
            assert not state.is_moving or not set(state.target) <= set(state.isr), state

    @invariant()
    def isr_and_elr_have_all_committed_records(self) -> None:
        """Check that every ISR and ELR member has all committed records.

        Members with a torn tail, or with a replaced disk that is not yet registered, are exempt.
        """
        image = self.controller.image
        for key, state in partitions(image).items():
            for node in (*state.isr, *state.elr):
                broker = image.brokers.get(node)
                has_torn_tail = any(torn_tail.node_id == node for torn_tail in state.torn_tails)
                if has_torn_tail or broker is None or broker.storage_id != uuid(self.disks[node]):
                    continue
                assert self.log(key, node)[: len(self.committed[key])] == self.committed[key], (node, state)


def partitions(image: Image) -> dict[Key, PartitionState]:
    return {(topic.topic_id, index): state for topic in image.topics.values() for index, state in topic.partitions.items()}


def names(image: Image) -> dict[Key, str]:
    return {key: image.topic_names[key[0]] for key in partitions(image)}


def common_length(one: Log, two: Log) -> int:
    length = 0
    while length < min(len(one), len(two)) and one[length] == two[length]:
        length += 1
    return length


TestHistory = ControllerStateMachine.TestCase
TestHistory.settings = settings(max_examples=examples(quick=3, rest=24), stateful_step_count=50, deadline=None)


@pytest.mark.slow
class TestManyHistories(TestHistory):  # type: ignore[misc, valid-type]
    settings = settings(max_examples=60, stateful_step_count=50, deadline=None)
