"""A dead-letter topic gives the user who has chosen it no copies from topics that this user may not read."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from quorumlog.security.client import Client
from quorumlog.security.principal import Principal
from quorumlog.wire.acls import Operation, PatternType, Permission, ResourceType
from quorumlog.wire.codes import ApiKey
from tests.fakes.virtual_time import run
from tests.node.features.shares.stage import GROUP, LETTERS, REJECT, QueueHarness, queue_with

DLQ, COPIES = LETTERS
OWNER = "quorumlog.deadletterqueue.owner"
ALICE = "User:alice 10.0.0.3"
UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE = 1, 2, 3


@asynccontextmanager
async def secured_group(settings=None, *, readable=("dlq.jobs",)):
    """Yield a share group as a super user sees it, and as alice does, who may configure it and read the `readable` topics."""
    async with queue_with(settings, authorization="acl", super_users="User:ANONYMOUS") as root:
        await grant(root, Operation.ALL, "workers", ResourceType.GROUP)
        await grant(root, Operation.WRITE, "dlq.jobs")
        for topic in readable:
            await grant(root, Operation.READ, topic)
        alice = QueueHarness(root.stage)
        alice.client = Client("10.0.0.3", principal=Principal("alice"))
        yield root, alice


async def grant(root, operation, name, resource_type=ResourceType.TOPIC):
    resource = {"resource_type": resource_type, "resource_name": name, "resource_pattern_type": PatternType.LITERAL}
    rule = {"principal": "User:alice", "host": "*", "operation": operation, "permission_type": Permission.ALLOW}
    await root.ask(ApiKey.CREATE_ACLS, 3, {"creations": [resource | rule]})


async def reject_a_record(root):
    await root.produce(1)
    member = await root.member()
    assert await member.fetch() == [(0, 0, 1)]
    assert await member.acknowledge((0, 0, REJECT)) == 0


async def dead_letter_values(root):
    await asyncio.sleep(3)  # longer than the pause between two attempts
    return [record.value for record in root.records("dlq.jobs")]


def owner(root):
    return root.node.cluster.image.group_configs["workers"].get(OWNER)


@pytest.mark.parametrize(
    ("before", "remedy", "value"),
    [
        ({}, lambda root: grant(root, Operation.READ, "jobs"), b"value"),
        ({DLQ: "dlq.jobs"}, lambda root: root.configure({OWNER: None}), b"value"),
        ({COPIES: "true"}, lambda root: root.configure({COPIES: "false"}), None),
    ],
    ids=["permission", "no-owner", "no-copies"],
)
def test_copies_wait_while_the_owner_may_not_read_their_topic(before, remedy, value):
    async def scenario():
        async with secured_group(before) as (root, alice):
            assert await alice.configure(LETTERS) is None  # the group has no topic yet
            await reject_a_record(root)
            assert await dead_letter_values(root) == []
            assert await root.offsets() == [(0, 1)]
            (share,) = root.node.services.shares
            assert "User:alice" in share.dead_letter_problem
            assert "lacks READ on topic 'jobs'" in share.dead_letter_problem
            await remedy(root)
            assert await dead_letter_values(root) == [value]

    run(scenario())


@pytest.mark.parametrize("readable", [("jobs", "dlq.jobs"), ()], ids=["both", "neither"])
def test_copies_are_written_if_they_reveal_nothing_to_the_owner(readable):
    async def scenario():
        async with secured_group(readable=readable) as (root, alice):
            assert await alice.configure(LETTERS) is None
            await reject_a_record(root)
            assert await dead_letter_values(root) == [b"value"]

    run(scenario())


def test_only_an_administrator_removes_or_replaces_the_owner():
    async def scenario():
        async with secured_group() as (root, alice):
            assert await alice.configure(LETTERS | {OWNER: "User:bob ::1"}) is None
            for value in (None, "", "User:bob ::1"):
                assert "ALTER" in await alice.configure({OWNER: value})
                assert await alice.configure({OWNER: value, "share.backoff.ms": "1"}) is None
                assert owner(root) == ALICE
            configs = [{"name": key, "value": value} for key, value in LETTERS.items()]
            replacement = {"resources": [{"resource_type": GROUP, "resource_name": "workers", "configs": configs}]}
            for user in (alice, root):
                assert (await user.ask(ApiKey.ALTER_CONFIGS, 2, replacement))["responses"][0]["error_code"] == 0
                assert owner(root) == ALICE
            assert await alice.configure({OWNER: ALICE}) is None
            assert "PRINCIPAL ADDRESS" in await root.configure({OWNER: "bob"})
            assert await root.configure({OWNER: "User:bob ::1"}) is None
            assert owner(root) == "User:bob ::1"
            assert await alice.configure({DLQ: None}) is None
            assert owner(root) is None

    run(scenario())


def test_a_group_without_an_owner_keeps_its_copies_when_its_settings_are_sent_again():
    async def scenario():
        async with secured_group() as (root, alice):
            assert await root.configure(LETTERS | {OWNER: ""}) is None  # an upgraded cluster has groups without an owner
            assert await alice.configure(LETTERS | {OWNER: ""}) is None
            await reject_a_record(root)
            assert await dead_letter_values(root) == [b"value"]

    run(scenario())
