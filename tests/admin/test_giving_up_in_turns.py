"""Tests the order in which replicas give corrupt records up. The saved plans of the simulator test what they then agree on."""

from quorumlog.admin.logs import _in_turns
from quorumlog.wire.giving_up import IN_DOUBT_WARNING
from quorumlog.wire.reports import CorruptRecords

LACKED = "node 9 lacks them"


def corrupt(partition, node, start=5, problem=LACKED):
    return CorruptRecords("orders", partition, node, start, start + 1, problem)


def test_a_turn_has_all_ranges_of_one_replica_of_each_partition():
    first, later, second, other = corrupt(0, 1), corrupt(0, 1, start=9), corrupt(0, 2), corrupt(1, 2)
    assert _in_turns([first, second, later, other]) == [[first, later, other], [second]]


def test_a_replica_that_would_guess_the_outcome_of_a_transaction_comes_last():
    guessing, knowing = corrupt(0, 1, problem=f"{LACKED}; {IN_DOUBT_WARNING}"), corrupt(0, 2)
    assert _in_turns([guessing, knowing]) == [[knowing], [guessing]]
