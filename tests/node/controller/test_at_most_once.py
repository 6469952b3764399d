"""Tests that a controller request takes effect at most once, and never on a resource created after it was sent."""

import asyncio
from unittest.mock import patch
from uuid import uuid4

import pytest

from quorumlog.host.ports import PeerGone
from quorumlog.metadata import receipts, recent_changes
from quorumlog.metadata.controller import Controller, ControllerConfig
from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.metadata.old_levels import RECEIPTS
from quorumlog.metadata.receipts import Origin, Receipts
from quorumlog.metadata.recent_changes import RecentChanges, StaleRequest
from quorumlog.metadata.records import LevelRecord, ResourceKind
from quorumlog.metadata.replay import replay
from quorumlog.metadata.requests import (
    AlterReassignments,
    CreatePartitions,
    CreateTopics,
    ElectLeaders,
    NewPartitions,
    NewTopic,
    Reassignment,
    TopicPartitions,
)
from quorumlog.metadata.subjects import touched_by_request
from quorumlog.node.controller.attempts import FirstAttempts
from quorumlog.node.controller.client import PROMPT_S
from quorumlog.raft.ports import AddVoter, RemoveVoter
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.metadata.given import image_of
from tests.node.cluster import CLIENT, on_nodes

from .changes import CREATE_AND_REMOVE, setting

CREATE, DELETE = CREATE_AND_REMOVE["topic"]


def request_controller(machine, request):
    return machine.node.controller_client.request(request, timeout_s=30)


async def interrupted(cluster, sending, *meanwhile, loses_answer):
    """Stall node 2's request `sending` while the changes `meanwhile` run, and return its result or error.

    The request is delayed, or with `loses_answer` its response is lost. Checks that it changes nothing after its release.
    """
    peers, view = cluster[2].node.peers, cluster[1].node.cluster
    call, released = peers.call, asyncio.Event()

    async def held_call(node_id, method, *arguments):
        if asyncio.current_task() is task and method in ("RequestController", "ChangeVoters") and not released.is_set():
            if loses_answer:
                await call(node_id, method, *arguments)
            await released.wait()
            if loses_answer:
                raise PeerGone("the answer is lost")
        return await call(node_id, method, *arguments)

    with patch.object(peers, "call", held_call):
        task = asyncio.ensure_future(sending)
        await asyncio.sleep(PROMPT_S + 0.1)
        assert not task.done()
        for change in meanwhile:
            before = cluster[1].node.metadata.quorum.status().commit_index
            await change
            assert cluster[1].node.metadata.quorum.status().commit_index > before
        cluster[1].node.metadata.server._attempts = FirstAttempts()  # as on another controller
        expected = view.image.index, cluster[1].node.metadata.quorum.status().voters
        released.set()
        [outcome] = await asyncio.gather(task, return_exceptions=True)
    assert (view.image.index, cluster[1].node.metadata.quorum.status().voters) == expected
    return outcome


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("kind", CREATE_AND_REMOVE)
def test_a_retry_undoes_nothing(kind):
    create, remove = CREATE_AND_REMOVE[kind]

    async def play(cluster):
        outcome = await interrupted(
            cluster, request_controller(cluster[2], create), request_controller(cluster[1], remove), loses_answer=True
        )
        assert not isinstance(outcome, StaleRequest)
        await request_controller(cluster[2], create)
        outcome = await interrupted(
            cluster, request_controller(cluster[2], remove), request_controller(cluster[1], create), loses_answer=True
        )
        assert not isinstance(outcome, StaleRequest)

    on_nodes(2)(play)()


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    ("kind", "late"),
    [
        *((kind, remove) for kind, (_, remove) in CREATE_AND_REMOVE.items()),
        ("topic", CreatePartitions((NewPartitions("t", 5),))),
        ("topic", setting(ResourceKind.TOPIC, "t", "retention.ms", "1")),
        ("topic", AlterReassignments((Reassignment("t", 0, (1, 2)),))),
        ("topic", ElectLeaders(preferred=False, partitions=(TopicPartitions("t", (0,)),))),
        ("tenant", setting(ResourceKind.TENANT, "shop", "partitions.max", "1")),
        ("user", CREATE_AND_REMOVE["token"][0]),
    ],
)
def test_a_delayed_request_spares_what_was_created_again(kind, late):
    create, remove = CREATE_AND_REMOVE[kind]

    async def play(cluster):
        await request_controller(cluster[2], create)
        meanwhile = request_controller(cluster[1], remove), request_controller(cluster[1], create)
        assert isinstance(
            await interrupted(cluster, request_controller(cluster[2], late), *meanwhile, loses_answer=False), StaleRequest
        )

    on_nodes(2)(play)()


@on_nodes(2)
async def test_a_delayed_deletion_spares_a_new_topic(cluster):
    await request_controller(cluster[2], CREATE)
    deleting = cluster[2].ask_as(CLIENT, ApiKey.DELETE_TOPICS, 5, {"topic_names": ["t"], "timeout_ms": 30_000})
    response = await interrupted(
        cluster, deleting, request_controller(cluster[1], DELETE), request_controller(cluster[1], CREATE), loses_answer=False
    )
    [result] = response["responses"]
    assert (result["name"], result["error_code"]) == ("t", ErrorCode.request_timed_out)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [([DELETE], ErrorCode.unknown_topic_or_partition), ([DELETE, CREATE], ErrorCode.request_timed_out)],
    ids=["deleted", "created again"],
)
def test_a_node_with_old_metadata_calls_a_topic_unknown_only_if_it_is_gone(changes, expected):
    async def play(cluster):
        await request_controller(cluster[2], CREATE)
        client = cluster[2].node.controller_client
        send = client.request

        async def send_after_changes(*arguments, **options):
            for change in changes:
                await request_controller(cluster[1], change)
            return await send(*arguments, **options)

        with patch.object(client, "request", send_after_changes):
            response = await cluster[2].ask_as(CLIENT, ApiKey.DELETE_TOPICS, 5, {"topic_names": ["t"], "timeout_ms": 30_000})
        assert [result["error_code"] for result in response["responses"]] == [expected]
        assert ("t" in cluster[1].node.cluster.image.topics) == (CREATE in changes)

    on_nodes(2)(play)()


@on_nodes(2)
async def test_a_part_behind_a_delayed_one_spares_a_new_topic(cluster):
    await request_controller(cluster[2], CREATE)
    topics = [{"name": name, "count": 30, "assignments": None} for name in ("missing", "t")]
    growing = cluster[2].ask_as(CLIENT, ApiKey.CREATE_PARTITIONS, 3, {"topics": topics, "timeout_ms": 30_000})
    response = await interrupted(
        cluster, growing, request_controller(cluster[1], DELETE), request_controller(cluster[1], CREATE), loses_answer=False
    )
    codes = [result["error_code"] for result in response["results"]]
    assert codes == [ErrorCode.unknown_topic_or_partition, ErrorCode.request_timed_out]


@on_nodes(2)
async def test_a_retry_gets_the_first_reply(cluster):
    [created] = (await interrupted(cluster, request_controller(cluster[2], CREATE), loses_answer=True)).topics
    assert (created.error_code, created.topic_id) == (ErrorCode.none, cluster[1].node.cluster.image.topics["t"].topic_id)


@on_nodes(2)
async def test_concurrent_requests_are_all_decided(cluster):
    values = [None, *map(str, range(1000, 1100))] * 2
    requests = [setting(ResourceKind.BROKER, "", "log.retention.ms", value) for value in values]
    replies = await asyncio.gather(
        *(request_controller(cluster[1 + number % 2], request) for number, request in enumerate(requests))
    )
    assert {reply.resources[0].error_code for reply in replies} == {ErrorCode.none}


@pytest.mark.parametrize("loses_answer", [True, False])
def test_a_removal_spares_a_voter_that_was_added_again(loses_answer):
    async def play(cluster):
        def change(node_id, kind):
            return cluster[node_id].node.quorum_view.change(kind(2), timeout_s=30)

        await change(1, AddVoter)
        meanwhile = [change(1, kind) for kind in ([AddVoter] if loses_answer else [RemoveVoter, AddVoter])]
        error = await interrupted(cluster, change(2, RemoveVoter), *meanwhile, loses_answer=loses_answer)
        assert isinstance(error, ClusterError) and error.code is ErrorCode.request_timed_out
        await change(2, RemoveVoter)

    on_nodes(2, quorum_learner="true")(play)()


# --- limits


def controller_of(image):
    return Controller(image, now=0.0, config=ControllerConfig(), new_uuid=uuid4)


@pytest.mark.parametrize("limit", ["RECEIPTS_MAX", "REPLIES_BYTES_MAX"])
def test_old_receipts_are_dropped(limit):
    """A controller keeps recent request receipts across a snapshot, and refuses requests as old as the dropped ones."""
    first = controller_of(image_of())
    origins = [Origin(1, request_id=number, seen_index=number) for number in range(10)]
    with patch.object(receipts, limit, {"RECEIPTS_MAX": 3, "REPLIES_BYTES_MAX": 100}[limit]):
        for origin in origins:
            reply = first.decide(CreateTopics((NewTopic(f"t{origin.request_id}", 1, 1),)), 0.0, origin=origin).reply
    second = controller_of(load_image(dump_image(first.image)))
    assert second.image == first.image
    assert second.earlier_reply(origins[-1]) == reply
    assert second.earlier_reply(Origin(2, request_id=9, seen_index=9)) is None
    with pytest.raises(StaleRequest):
        second.earlier_reply(origins[6])
    assert replay(second.image, LevelRecord(RECEIPTS - 1)).receipts == Receipts()


def test_a_request_whose_reply_was_too_large_is_not_repeated():
    controller, origin = controller_of(image_of()), Origin(1, 1, 1)
    controller.decide(CreateTopics(tuple(NewTopic(f"{number:0240}", 1, 1) for number in range(300))), 0.0, origin=origin)
    with pytest.raises(StaleRequest, match="too large"):
        controller.earlier_reply(origin)


def test_a_request_is_refused_if_changes_after_it_are_forgotten():
    changes = RecentChanges()
    with patch.object(recent_changes, "REMEMBERED_MAX", 1):
        changes.note(5, touched_by_request(CREATE))
        changes.note(6, touched_by_request(CREATE_AND_REMOVE["user"][0]))
    changes.check(touched_by_request(DELETE), 5)
    with pytest.raises(StaleRequest, match="no longer knows"):
        changes.check(touched_by_request(DELETE), 4)


def test_changes_count_before_they_are_committed():
    with pytest.raises(StaleRequest, match="a topic that it names"):
        RecentChanges().check(touched_by_request(DELETE), 0, uncommitted=[set(touched_by_request(CREATE))])
