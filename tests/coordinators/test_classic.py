"""Tests of classic groups with single requests: commit validation, subscriptions, limits and cleanup."""

from typing import Any
from uuid import UUID

import pytest

from quorumlog.coordinators.groups.classic import join as join_operation
from quorumlog.coordinators.groups.classic.consumer_protocol import write_assignment
from quorumlog.coordinators.groups.classic.group import ClassicGroup
from quorumlog.coordinators.groups.classic.timers import join_key
from quorumlog.coordinators.groups.codec import decode_record
from quorumlog.coordinators.groups.records import GroupMetadata, GroupState
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.message import Struct
from tests.sim.clients.subscriptions import Subscription, encode_subscription

from .classic_bench import HEARTBEAT, JOIN, LEAVE, SYNC, WALL_AHEAD_MS, ClassicGroupHarness
from .classic_script import subscription


def join(bench: ClassicGroupHarness, name: str = "a", *, version: int = 3, **fields: object) -> int:
    defaults: dict[str, object] = {
        "session_timeout_ms": 10_000,
        "rebalance_timeout_ms": 60_000,
        "member_id": "",
        "protocol_type": "consumer",
        "protocols": [{"name": "range", "metadata": subscription(["t"])}],
    }
    return bench.ask(JOIN, version, name, **{**defaults, **fields})


def sync(bench: ClassicGroupHarness, member_id: str, assignments: dict[str, bytes], generation: int = 1) -> int:
    assigned = [{"member_id": key, "assignment": value} for key, value in assignments.items()]
    return bench.ask(SYNC, 3, member_id=member_id, generation_id=generation, assignments=assigned)


def answered(bench: ClassicGroupHarness, waiter: int) -> Struct:
    answer = bench.answer(waiter)
    assert answer is not None, f"{waiter} still waits"
    return answer


def stable(**fields: Any) -> tuple[ClassicGroupHarness, str]:
    """Form a stable classic group of one member in generation 1, and return the harness and the member id."""
    bench = ClassicGroupHarness()
    waiter = join(bench, **fields)
    bench.passes(3)
    member_id: str = answered(bench, waiter).member_id
    sync(bench, member_id, {member_id: b"p0"})
    return bench, member_id


def last_state(bench: ClassicGroupHarness) -> GroupState:
    record = decode_record(bench.log[-1].key, bench.log[-1].value)
    assert isinstance(record, GroupMetadata)
    assert record.state is not None
    return record.state


def refusal(group: ClassicGroup, member_id: str = "", instance_id: str | None = None, generation: int = -1) -> ErrorCode:
    """Return the error code with which the group rejects this member's offset commit, or `ErrorCode.none`."""
    try:
        group.check_commit(member_id=member_id, instance_id=instance_id, generation=generation, version=8)
    except ClusterError as error:
        return error.code
    return ErrorCode.none


def test_a_member_without_metadata_is_loaded_with_the_last_protocol() -> None:
    """After a reload, a member with empty metadata has the group's latest protocol, so others can join with it."""

    def protocols(*names: str) -> list[dict[str, object]]:
        return [{"name": name, "metadata": b""} for name in names]

    bench, member_id = stable(protocols=protocols("range", "sticky"))
    again = join(bench, member_id=member_id, protocols=protocols("sticky", "range"))
    assert answered(bench, again).protocol_name == "sticky"
    sync(bench, member_id, {member_id: b"p0"}, generation=2)
    bench.reload()
    assert [name for name, _ in bench.group().members[member_id].protocols] == ["sticky"]
    other = join(bench, "b", protocols=protocols("sticky"))
    join(bench, member_id=member_id, protocols=protocols("sticky", "range"))
    assert answered(bench, other).error_code == ErrorCode.none


def test_commits_are_taken_from_members_and_from_anyone_while_empty() -> None:
    """A classic group accepts commits from current members, or anonymous ones while empty, with Kafka's error precedence."""
    bench, member_id = stable(group_instance_id="i1", version=5)
    group = bench.group()
    assert refusal(group, member_id, "i1", 1) is ErrorCode.none
    assert refusal(group) is ErrorCode.unknown_member_id
    assert refusal(group, "stranger", None, 1) is ErrorCode.unknown_member_id
    assert refusal(group, "stranger", "i1", 1) is ErrorCode.fenced_instance_id
    assert refusal(group, member_id, "i2", 1) is ErrorCode.unknown_member_id
    assert refusal(group, member_id, "i1", 0) is ErrorCode.illegal_generation
    assert refusal(group, member_id, None, -1) is ErrorCode.illegal_generation
    assert refusal(ClassicGroup("simple")) is ErrorCode.none
    assert refusal(ClassicGroup("simple"), "stranger", None, 4) is ErrorCode.unknown_member_id


def test_commits_are_refused_while_the_leader_assigns() -> None:
    """Commits are rejected while the group awaits its assignment, but accepted while members rejoin.

    Thus records that were consumed before a rebalance are not consumed again.
    """
    bench, member_id = stable()
    assert answered(bench, join(bench, member_id=member_id)).generation_id == 2
    assert refusal(bench.group(), member_id, None, 2) is ErrorCode.rebalance_in_progress
    sync(bench, member_id, {}, generation=2)
    join(bench, "b")
    assert bench.group().state_name == "PreparingRebalance"
    assert refusal(bench.group(), member_id, None, 2) is ErrorCode.none


def test_a_group_knows_what_its_members_read() -> None:
    """A group reports its latest generation's subscribed topics, or None for other protocol types or invalid metadata."""
    assert stable()[0].group().subscribed_topics() == frozenset({"t"})
    for metadata in (b"\x00\x00\x7f", b"\xff\xff" + subscription(["t"])[2:]):
        assert stable(protocols=[{"name": "range", "metadata": metadata}])[0].group().subscribed_topics() is None
    assert stable(protocol_type="connect")[0].group().subscribed_topics() is None
    bench, member_id = stable()
    bench.ask(LEAVE, 0, member_id=member_id)
    assert bench.group().subscribed_topics() == frozenset()
    bench.reload()
    assert bench.group().subscribed_topics() == frozenset()


def test_an_empty_group_records_when_it_became_empty() -> None:
    """The time at which a group became empty, which starts its offset retention, survives a reload."""
    bench, member_id = stable()
    assert bench.group().empty_since_ms() is None
    bench.passes(2)
    bench.ask(LEAVE, 0, member_id=member_id)
    for _ in range(2):
        assert bench.group().empty_since_ms() == WALL_AHEAD_MS + 5_000
        assert bench.group().has_protocol
        bench.reload()
    assert ClassicGroup("simple").empty_since_ms() is None
    assert not ClassicGroup("simple").has_protocol


def test_a_member_can_join_a_group_that_has_only_offsets() -> None:
    """A group with only offsets accepts a first member, logs nothing until the sync, and rejects unknown member ids."""
    bench = ClassicGroupHarness()
    bench.context.groups["g"] = ClassicGroup("g")
    assert answered(bench, join(bench, member_id="a-1")).error_code == ErrorCode.unknown_member_id
    waiter = join(bench)
    bench.passes(3)
    member_id = answered(bench, waiter).member_id
    assert bench.log == []
    sync(bench, member_id, {member_id: b"p0"})
    assert (last_state(bench).generation, last_state(bench).protocol_type) == (1, "consumer")


def test_a_refused_first_member_leaves_no_group() -> None:
    """A rejected first JoinGroup creates no group, either in memory or in the log."""
    bench = ClassicGroupHarness()
    assert answered(bench, join(bench, protocols=[])).error_code == ErrorCode.inconsistent_group_protocol
    assert answered(bench, join(bench, protocol_type="")).error_code == ErrorCode.inconsistent_group_protocol
    assert (bench.log, bench.context.groups) == ([], {})


def test_a_deleted_group_leaves_no_timers() -> None:
    """Deleting a group cancels the timer of a member id that was issued but never used."""
    bench, member_id = stable()
    bench.ask(LEAVE, 0, member_id=member_id)
    assert answered(bench, join(bench, version=9)).error_code == ErrorCode.member_id_required
    assert len(bench.context.timers) == 1
    for record in bench.group().tombstones():
        bench.groups.replay(record)
    assert (len(bench.context.timers), bench.context.groups) == (0, {})
    assert bench.groups.describe("g")["group_state"] == "Dead"


def test_an_assignment_that_the_log_cannot_take_is_refused() -> None:
    """An assignment too large for the log fails all pending syncs, and a smaller one succeeds after a rebalance."""
    bench, member_id = stable()
    bench.context.record_bytes_max = 2_000
    bench.ask(LEAVE, 0, member_id=member_id)
    first, second = join(bench), join(bench, "b")
    bench.passes(6)
    leader, follower = answered(bench, first).member_id, answered(bench, second).member_id
    waits = sync(bench, follower, {}, generation=3)
    logged = len(bench.log)
    assert answered(bench, sync(bench, leader, {leader: bytes(3_000)}, generation=3)).error_code == ErrorCode.unknown_server_error
    assert answered(bench, waits).error_code == ErrorCode.unknown_server_error
    assert len(bench.log) == logged
    join(bench, member_id=leader)
    again = join(bench, member_id=follower)
    assert answered(bench, again).generation_id == 4
    assert answered(bench, sync(bench, leader, {leader: b"p0"}, generation=4)).error_code == ErrorCode.none


def test_a_static_member_that_returns_with_oversized_metadata_causes_a_rebalance() -> None:
    """A returning static member causes a rebalance if its new metadata does not fit into the group's log record."""
    bench, _ = stable(group_instance_id="i1", version=5)
    bench.context.record_bytes_max = 2_000
    large = [{"name": "range", "metadata": bytes(3_000)}]
    waiter = join(bench, group_instance_id="i1", version=5, protocols=large)
    assert answered(bench, waiter).generation_id == 2
    assert last_state(bench).generation == 1


@pytest.mark.parametrize("assigned", [(0, 1), (0,)])
def test_a_static_member_that_has_not_given_up_a_partition_causes_a_rebalance(assigned: tuple[int, ...]) -> None:
    """A static cooperative member that restarts while it has a partition to revoke causes a rebalance.

    The old process would have rejoined after the revocation. The new process would not.
    """
    had = encode_subscription(Subscription(("t",), (("t", 0), ("t", 1)), 0))
    bench = ClassicGroupHarness()
    waiter = join(bench, version=5, group_instance_id="i", protocols=[{"name": "cooperative-sticky", "metadata": had}])
    bench.passes(3)
    member_id = answered(bench, waiter).member_id
    sync(bench, member_id, {member_id: write_assignment({"t": assigned}, version=1)})
    now = encode_subscription(Subscription(("t",), (), -1))
    returned = join(bench, version=5, group_instance_id="i", protocols=[{"name": "cooperative-sticky", "metadata": now}])
    bench.passes(3)
    assert answered(bench, returned).generation_id == (1 if assigned == (0, 1) else 2)


def test_a_rebalance_timeout_of_zero_does_not_cause_a_busy_loop() -> None:
    """With a rebalance timeout of 0, a group waits for an absent static member in one-second steps until it expires."""
    bench, _ = stable(group_instance_id="i1", version=5)
    join(bench, group_instance_id="i1", version=5, rebalance_timeout_ms=0)
    bench.configure(group_max_size=0)
    bench.reload()
    assert bench.group().state_name == "PreparingRebalance"
    bench.passes(0.5)
    assert bench.context.timers.deadline(join_key("g")) == bench.now + 0.5
    bench.passes(20)
    assert (bench.group().state_name, last_state(bench).generation) == ("Empty", 2)


def test_the_number_of_unused_member_ids_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    """JoinGroup is rejected while too many issued member ids are unused, and works again after they expire."""
    monkeypatch.setattr(join_operation, "DEADLINES_MAX", 5)
    bench = ClassicGroupHarness()
    told = [answered(bench, join(bench, version=9)).error_code for _ in range(7)]
    assert told == [ErrorCode.member_id_required] * 5 + [ErrorCode.group_max_size_reached] * 2
    bench.passes(11)
    assert answered(bench, join(bench, version=9)).error_code == ErrorCode.member_id_required


def test_a_huge_client_id_is_truncated_in_the_member_id() -> None:
    """A member id uses only the first 1,000 characters of the client id, to fit the protocol's 32,767-byte limit."""
    bench = ClassicGroupHarness()
    told = answered(bench, join(bench, "x" * 32_767, version=4))
    assert told.error_code == ErrorCode.member_id_required
    assert told.member_id == "x" * 1_000 + f"-{UUID(int=1)}"


@pytest.mark.parametrize(("version", "rebalance_ms"), [(0, 10_000), (1, 60_000)])
def test_join_version_0_uses_the_session_timeout_as_rebalance_timeout(version: int, rebalance_ms: int) -> None:
    """For JoinGroup version 0, the session timeout is stored as the member's rebalance timeout."""
    bench, _ = stable(version=version)
    assert last_state(bench).members[0].rebalance_timeout_ms == rebalance_ms


def test_a_sync_of_version_5_names_its_protocol() -> None:
    """SyncGroup version 5 without a protocol type or name is rejected before any other check (KIP-559)."""
    bench, member_id = stable()
    for fields in ({"protocol_type": "consumer"}, {"protocol_name": "range"}, {}):
        waiter = bench.ask(SYNC, 5, member_id=member_id, generation_id=9, **fields)
        assert answered(bench, waiter).error_code == ErrorCode.inconsistent_group_protocol


@pytest.mark.parametrize("api_key", [HEARTBEAT, SYNC, LEAVE, JOIN])
def test_an_empty_group_id_is_refused(api_key: int) -> None:
    """JoinGroup, SyncGroup, Heartbeat and LeaveGroup return INVALID_GROUP_ID for an empty group id."""
    bench = ClassicGroupHarness()
    assert answered(bench, bench.ask(api_key, 2, group_id="")).error_code == ErrorCode.invalid_group_id
