"""Tests of the events that `quorumlog cluster events` derives from the metadata log."""

from dataclasses import replace

import pytest

from quorumlog.metadata import events
from quorumlog.metadata.access.entries import DelegationToken
from quorumlog.metadata.access.records import TokenRecord
from quorumlog.metadata.configs.maintenance import DECOMMISSIONED_NODES, DRAINED_NODES
from quorumlog.metadata.events import EventHistory, HistoryEntry, Voters, events_of
from quorumlog.metadata.image import NO_LEADER, Image
from quorumlog.metadata.records import (
    BrokerChange,
    ConfigRecord,
    PartitionChange,
    ProducerIds,
    Record,
    RemoveTopic,
    ResourceKind,
    TopicRecord,
    UnregisterBroker,
)
from quorumlog.metadata.replay import replay_all
from tests.metadata.given import TOPIC_ID, broker_record, image_of, state, uuid


def given(*nodes: int, **how: object) -> Image:
    """Build an image with three brokers and one partition on the given nodes, led by the first by default."""
    return image_of(partitions=[state(nodes or (1, 2, 3), **how)])  # type: ignore[arg-type]


def change(epoch: int = 1, **what: object) -> PartitionChange:
    return PartitionChange(TOPIC_ID, 0, epoch, **what)  # type: ignore[arg-type]


def event_lines(before: Image, *records: Record) -> list[str]:
    """Return the events for the records, each formatted as `kind: what (reason)`."""
    return [f"{event.kind}: {event.what} ({event.reason})" for event in events_of(HistoryEntry(1, 0, before, records))]


def broker(image: Image, node: int, *, fenced: bool = False, in_shutdown: bool = False) -> BrokerChange:
    return BrokerChange(node, image.brokers[node].broker_epoch, fenced, in_shutdown)


def test_a_leader_is_replaced_because_its_node_is_fenced() -> None:
    image = given()
    records = broker(image, 1, fenced=True), change(leader=2, leader_epoch=1, isr=(2, 3))
    assert event_lines(image, *records) == [
        "node: fenced (its process has ended, or it was silent)",
        "leader: leader 2 after 1 (node 1 is fenced)",
        "in-sync: 2, 3 instead of 1, 2, 3 (node 1 is fenced)",
    ]


@pytest.mark.parametrize(
    ("image", "record", "reason"),
    [
        (given(leader=2), change(leader=1, leader_epoch=1), "it is the preferred leader"),
        (given(), change(leader=2, leader_epoch=1), "to spread the leaders evenly"),
        (given(), change(leader=2, leader_epoch=1, isr=(2, 3)), "the disk of node 1 is full, or its replica is damaged"),
        (given(), change(leader=2, leader_epoch=1, isr=(2, 3), replicas=(2, 3)), "the replica of node 1 moved away"),
        (
            given(isr=(1,)),
            change(leader=2, leader_epoch=1, isr=(2,)),
            "unclean: no complete replica is live, and records can be lost",
        ),
        (
            given(isr=(1,), leader=NO_LEADER),
            change(leader=1, leader_epoch=1),
            "node 1 has every committed record and is live again",
        ),
    ],
)
def test_an_election_event_gives_its_reason(image: Image, record: PartitionChange, reason: str) -> None:
    assert event_lines(image, record)[0].endswith(f"({reason})")


def test_a_leader_hands_over_when_its_node_stops_or_is_drained() -> None:
    image, led_by_2 = given(), change(leader=2, leader_epoch=1)
    assert event_lines(image, broker(image, 1, in_shutdown=True), led_by_2)[1].endswith("(node 1 shuts down)")
    drained = ConfigRecord(ResourceKind.BROKER, "", DRAINED_NODES, "1")
    assert event_lines(image, drained, led_by_2) == ["node: drained ()", "leader: leader 2 after 1 (node 1 is drained)"]
    again = broker_record(1, 9)
    assert event_lines(image, again, led_by_2)[1].endswith("(node 1 has restarted)")


def test_replicas_fall_behind_and_catch_up() -> None:
    image = given(isr=(1, 2))
    assert event_lines(image, change(isr=(1, 3))) == ["in-sync: 1, 3 instead of 1, 2 (node 2 fell behind, node 3 has caught up)"]


def test_a_move_begins_and_ends() -> None:
    image = given(1, 2)
    begun = change(replicas=(1, 2, 3), adding=(3,), removing=(2,))
    assert event_lines(image, begun) == ["move: begun from 1, 2 to 1, 3 ()"]
    moving = replay_all(image, [begun], 1)
    ended = change(2, replicas=(1, 3), isr=(1, 3), adding=(), removing=(), leader_epoch=1)
    assert event_lines(moving, ended)[0] == "move: ended, replicas are 1, 3 ()"
    back = change(2, replicas=(1, 2), adding=(), removing=(), leader_epoch=1)
    assert event_lines(moving, back) == ["move: cancelled, replicas are 1, 2 ()"]


def test_changes_of_nodes_topics_and_settings_produce_events() -> None:
    """Changes of nodes, topics and settings produce events, but producer id blocks do not.

    The values of unknown settings are hidden, because they can be secrets.
    """
    records = (
        broker_record(4, 8),
        broker_record(4, 9),
        broker_record(4, 10, disk=7),
        UnregisterBroker(4, 10),
        TopicRecord("new", uuid(5)),
        RemoveTopic(TOPIC_ID),
        ConfigRecord(ResourceKind.TOPIC, "new", "retention.ms", "5"),
        ConfigRecord(ResourceKind.TOPIC, "new", "retention.ms", None),
        ConfigRecord(ResourceKind.BROKER, "", "my.password", "secret"),
        ConfigRecord(ResourceKind.BROKER, "2", "log.retention.ms", "5"),
        ConfigRecord(ResourceKind.BROKER, "", DECOMMISSIONED_NODES, "2"),
        ConfigRecord(ResourceKind.BROKER, "", DECOMMISSIONED_NODES, None),
        ProducerIds(1000, 1),
    )
    assert event_lines(given(), *records) == [
        "node: registered at peer4:9192 (for the first time)",
        "node: registered at peer4:9192 (after a restart)",
        "node: registered at peer4:9192 (with another disk)",
        "node: removed from the cluster ()",
        "topic: created ()",
        "topic: deleted ()",
        "setting: retention.ms = 5 ()",
        "setting: retention.ms deleted ()",
        "setting: all nodes: my.password changed ()",
        "setting: broker 2: log.retention.ms = 5 ()",
        "node: decommissioned ()",
        "node: no longer decommissioned ()",
    ]


def test_voter_changes_produce_events() -> None:
    entry = HistoryEntry(1, 0, Image("test"), Voters((1, 2), (1, 3), ((1, "h:1"),)))
    assert [event.what for event in events_of(entry)] == [
        "node 3 became a voter of the metadata quorum",
        "node 2 is no voter of the metadata quorum any more",
        "voter 1 is reached at h:1",
    ]


def test_memory_and_answers_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """The event history drops its oldest entries, returns pages, and limits the events of a single decision."""
    monkeypatch.setattr(events, "RECORDS_KEPT_MAX", 10)
    monkeypatch.setattr(events, "EVENTS_PER_PAGE", 4)
    monkeypatch.setattr(events, "RECORDS_PER_ENTRY_MAX", 3)
    history, image = EventHistory(), given()
    for number in range(1, 9):
        old = image
        records = tuple(change(2 * number + one, isr=(1, 2 + one)) for one in range(2))
        image = replay_all(old, records, number, time_ms=100 * number)
        history.on_image(old, image, records)
    page = history.page(0)
    assert ([entry.index for entry, _ in page.events], page.next_index, page.first_time_ms) == ([4, 4, 5, 5], 6, 400)
    assert [history.page(index).is_last for index in (6, 7, 9)] == [False, True, True]
    many = tuple(TopicRecord(f"t{number}", uuid(number + 1000)) for number in range(20))
    history.on_image(image, replay_all(image, many, 20), many)
    assert [event.what for _, event in history.page(0).events] == ["created"] * 3 + ["17 more changes in the same decision"]
    history.on_image(image, replace(image, index=30), None)
    assert history.page(0).events == ()


def test_changes_that_are_no_events_are_not_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    """The event history keeps no token or producer id records, which would evict elections and retain memory."""
    monkeypatch.setattr(events, "RECORDS_KEPT_MAX", 5)
    history, image = EventHistory(), given()
    token = DelegationToken("User:a", "User:a", ("User:b",) * 1000, 0, 1, 2)
    for number in range(1, 20):
        records: tuple[Record, ...] = (TokenRecord(str(number), token), ProducerIds(1000 * number, 1))
        records = (change(1, isr=(1, 2)), *records) if number == 3 else records
        old, image = image, replay_all(image, records, number)
        history.on_image(old, image, records)
    assert [entry.index for entry, _ in history.page(0).events] == [3]
    (entry,) = {entry.index: entry for entry, _ in history.page(0).events}.values()
    assert entry.content == (change(1, isr=(1, 2)),)
    assert not entry.before.access.tokens and image.access.tokens


def test_few_images_are_kept_and_the_others_are_replayed() -> None:
    """An old image for each entry would take more memory with each topic of the cluster. The events do not depend on them."""
    history, image = EventHistory(), given()
    expected = []
    for number in range(1, 301):
        records = (change(number, isr=(1, 2 + number % 2)),)
        expected += [(number, event) for event in events_of(HistoryEntry(number, 0, image, records))]
        old, image = image, replay_all(image, records, number)
        history.on_image(old, image, records)
    assert len(history._parts) == 3
    for first in (1, 150, 201, 300):
        page = history.page(first)
        shown = [(entry.index, event) for entry, event in page.events]
        assert shown == [(index, event) for index, event in expected if first <= index < page.next_index] != []
