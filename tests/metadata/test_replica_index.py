"""Tests that the index of partitions by node always equals a search of all partitions."""

from hypothesis import given
from hypothesis import strategies as st

from quorumlog.metadata.draft import ControllerConfig, Draft
from quorumlog.metadata.image import Image, collision_key
from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.metadata.records import PartitionChange, PartitionRecord, RemoveTopic, TopicRecord
from quorumlog.metadata.replay import replay, replay_all
from quorumlog.metadata.replicas.placement import BrokerLoad

from .given import TOPIC_ID, image_of, state, uuid
from .searched import searched_index

replica_lists = st.lists(st.integers(1, 5), min_size=1, max_size=4, unique=True).map(tuple)
operations = st.tuples(st.sampled_from(["grow", "move", "place", "delete"]), st.sampled_from(["a", "b.c"]), replica_lists)


def add_operation(draft: Draft, kind: str, name: str, replicas: tuple[int, ...]) -> None:
    if name not in draft.image.topics:
        draft.add(TopicRecord(name, uuid(len(draft.records))))
    topic = draft.image.topics[name]
    if kind == "delete":
        draft.add(RemoveTopic(topic.topic_id))
    elif kind == "grow" or not topic.partitions:
        draft.add(PartitionRecord(state(replicas, partition=len(topic.partitions), topic_id=topic.topic_id)))
    else:
        old = topic.partitions[sum(replicas) % len(topic.partitions)]
        change = PartitionChange(
            topic.topic_id,
            old.partition,
            old.partition_epoch + 1,
            isr=replicas[:1],
            leader=replicas[0],
            leader_epoch=old.leader_epoch + 1,
            replicas=None if replicas == old.replicas else replicas,
            adding=tuple(sorted(replicas[1:])) if kind == "move" else (),
        )
        draft.add(change)


@given(st.lists(operations, max_size=25), st.integers(0, 25), st.sets(st.integers(1, 6)))
def test_the_index_equals_a_search_however_the_image_was_built(steps, cut: int, nodes: set[int]) -> None:
    """Records one by one, in two entries, and from a snapshot give the same index, and its queries find what a search finds."""
    draft = Draft(Image("test"), ControllerConfig())
    for step in steps:
        add_operation(draft, *step)
        assert draft.image.replica_index == searched_index(draft.image)
    in_entries = replay_all(replay_all(Image("test"), draft.records[:cut], 1), draft.records[cut:], 2)
    for image in (draft.image, in_entries, load_image(dump_image(draft.image))):
        assert image.replica_index == draft.image.replica_index
        assert image.dotted_names == {collision_key(name): name for name in image.topics if "." in name}
    partitions = list(draft.partitions())
    assert list(draft.partitions_on(*nodes)) == [pair for pair in partitions if nodes & set(pair[1].replicas)]
    assert list(draft.moving_partitions()) == [pair for pair in partitions if pair[1].is_moving]
    load = BrokerLoad()
    for _, held in partitions:
        load.count(held.replicas)
    assert vars(BrokerLoad.of_cluster(draft.image.replica_index)) == vars(load)


def test_a_change_of_the_leader_and_the_isr_does_not_touch_the_index() -> None:
    image = image_of(partitions=[state((1, 2, 3))])
    change = PartitionChange(TOPIC_ID, 0, 1, isr=(2, 3), leader=2, leader_epoch=1)
    assert replay(image, change).replica_index is image.replica_index
