"""Tests of the simulator's classic consumer protocol encoding and of its partition assignors."""

from .subscriptions import (
    Assignment,
    Subscription,
    assign_cooperatively,
    assign_round_robin,
    decode_assignment,
    decode_subscription,
    encode_assignment,
    encode_subscription,
)

KEYS = [("a", 0), ("a", 1), ("b", 0)]


def test_subscriptions_and_assignments_are_kafkas_bytes() -> None:
    """The encodings match version 2 of Kafka's ConsumerProtocolSubscription and ConsumerProtocolAssignment."""
    subscription = Subscription(("a", "b"), (("a", 1),), 7)
    data = encode_subscription(subscription)
    assert data.hex() == "000200000002000161000162ffffffff000000010001610000000100000001" + "00000007"
    assert decode_subscription(data) == subscription
    data = encode_assignment(KEYS, {"a": 2})
    user_data = "0000000f" + "00000001" + "000161" + "0000000100000002"
    assert data.hex() == "000200000002000161000000020000000000000001000162" + "0000000100000000" + user_data
    assert decode_assignment(data) == Assignment(tuple(KEYS), {"a": 2})
    data = encode_assignment(KEYS, {})
    assert data.hex().endswith("0000000100000000ffffffff")
    assert decode_assignment(data) == Assignment(tuple(KEYS), {})
    assert decode_assignment(b"") == Assignment((), {})


def test_the_eager_assignor_is_round_robin() -> None:
    assert assign_round_robin(["y", "x"], KEYS) == {"x": [("a", 0), ("b", 0)], "y": [("a", 1)]}


def test_a_moving_partition_is_unassigned_until_its_owner_revokes_it() -> None:
    """The cooperative assignor leaves a moving partition unassigned for one round, and ignores stale claims."""
    claims = {
        "x": Subscription(("a", "b"), tuple(KEYS), 4),
        "y": Subscription(("a", "b"), (("a", 0),), 3),
        "z": Subscription(("a", "b"), (), -1),
    }
    shares = assign_cooperatively(claims, KEYS)
    assert shares == {"x": [("a", 0)], "y": [], "z": []}
    claims["x"] = Subscription(("a", "b"), (("a", 0),), 5)
    assert assign_cooperatively(claims, KEYS) == {"x": [("a", 0)], "y": [("a", 1)], "z": [("b", 0)]}
