"""Tests of the reassignment commands: argument parsing, progress and throttles."""

from types import SimpleNamespace

import click
import pytest

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.admin.moves import LISTS, Move, Moves, copy_of, spread
from quorumlog.cli.options import parse_topic_partitions, rate
from quorumlog.testing import Cluster


def test_a_topic_argument_may_list_partitions() -> None:
    """A topic argument may list partition numbers, which are sorted and deduplicated."""
    assert parse_topic_partitions("orders") == ("orders", ())
    assert parse_topic_partitions("orders:3,0,3") == ("orders", (0, 3))


@pytest.mark.parametrize("text", ["", ":1", "orders:", "orders:x", "orders:-1", "orders:1,,2"])
def test_a_malformed_topic_argument_is_a_usage_error(text: str) -> None:
    """A malformed TOPIC:PARTITION argument is refused with a message that shows the valid form."""
    with pytest.raises(click.BadParameter, match="TOPIC or TOPIC:PARTITION"):
        parse_topic_partitions(text)


@pytest.mark.parametrize(
    ("text", "expected"),
    [("500000", 500_000), ("1B/s", 1), ("10MB/s", 10_000_000), ("4 MiB", 4 << 20), ("2kb/S", 2_000), ("1GiB/s", 1 << 30)],
)
def test_a_rate_has_a_unit_or_is_in_bytes(text: str, expected: int) -> None:
    """A rate is a number of bytes per second, with an optional decimal or binary unit in any letter case."""
    assert rate(text) == expected


@pytest.mark.parametrize("text", ["", "0", "fast", "10MB/h", "-1MB/s", "1.5B/s", "MB/s", "10 MB s"])
def test_a_malformed_rate_is_a_usage_error(text: str) -> None:
    with pytest.raises(click.BadParameter, match="is no rate"):
        rate(text)


def test_leadership_is_spread_over_several_partitions() -> None:
    """The replica list is rotated across several partitions, and is used unchanged for a single partition."""
    places = [TopicPartition("a", number) for number in range(6)]
    assert spread([4, 2, 1], places[5:]) == {("a", 5): [4, 2, 1]}
    assert list(spread([4, 2, 1], places[:4]).values()) == [[4, 2, 1], [2, 1, 4], [1, 4, 2], [4, 2, 1]]


def test_move_progress_compares_new_replicas_with_the_largest_old_one() -> None:
    """The progress of a move is the mean size of the new replicas relative to the largest old one, or 0 without sizes."""
    sizes = {1: 100, 2: 90, 4: 50, 5: 0}
    assert copy_of(Move([], [4, 5]), sizes).share == 0.25
    assert copy_of(Move([], [4, 5]), sizes).size == 0, "a replica that grows does not hide one that stands still"
    assert copy_of(Move([], [7]), sizes).share == 0.0
    assert copy_of(Move([], [1]), {}).share == copy_of(Move([], []), sizes).share == 0.0


@pytest.mark.parametrize(
    ("moving", "lifted"),
    [([], ["orders", "1", "2"]), ([("orders", 0)], ["orders", "1", "2"]), ([("other", 0)], ["orders"]), ([("orders", 1)], [])],
)
def test_a_throttle_ends_with_the_last_move_that_it_limits(
    monkeypatch: pytest.MonkeyPatch, moving: list[tuple[str, int]], lifted: list[str]
) -> None:
    """A topic's throttle is lifted after its last move, and the nodes' rate limits after the last move of any topic.

    In each case, the move of orders-0 has just ended.
    """
    altered = {}
    configs, metadata = SimpleNamespace(alter_all=altered.update), SimpleNamespace(brokers=[1, 2])
    moves = Moves(None, SimpleNamespace(metadata=lambda _: metadata), configs, None)
    monkeypatch.setattr(moves, "all", lambda: [TopicPartition(*one) for one in moving])
    moves.lift_throttles(["orders"], ended=[TopicPartition("orders", 0)])
    assert [resource.name for resource in altered] == lifted


def test_a_second_move_keeps_the_throttle_of_the_first(monkeypatch: pytest.MonkeyPatch) -> None:
    """A second move adds its replicas to the topic's throttle lists without duplicates, and keeps the earlier entries.

    The wildcard `*` that a balance or a decommission has set also stays.
    """
    with Cluster(2) as cluster, Admin(cluster.bootstrap_servers) as admin:
        cluster.create_topic("orders", partitions=2, replicas=1)
        cluster.settled()
        monkeypatch.setattr(admin.moves, "reassign", lambda _: None)  # the partitions stay where they are
        leaders = [cluster.leader("orders", number) for number in (0, 1)]

        def throttled_after_move(number: int) -> list[str | None]:
            admin.moves.start({TopicPartition("orders", number): [1, 2]}, bytes_per_s=1000)
            cluster.settled()
            settings = admin.configs.describe(Resource.topic("orders"), LISTS)
            return [settings[name].value for name in LISTS]

        throttled_after_move(0)
        both = [f"0:{leaders[0]},1:{leaders[1]}", f"0:{3 - leaders[0]},1:{3 - leaders[1]}"]
        assert throttled_after_move(1) == throttled_after_move(0) == both
        admin.moves.throttle(["orders"], 1000)
        cluster.settled()
        assert throttled_after_move(0) == ["*", "*"]
