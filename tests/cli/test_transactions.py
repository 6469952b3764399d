"""Tests of which transactions `quorumlog transactions list --partition` shows."""

from quorumlog.cli.transactions import join_by_producer_id


def test_a_hanging_transaction_is_shown_without_a_state() -> None:
    """An open transaction that no coordinator knows is listed without a state, because it also blocks consumers.

    It is omitted if the list is filtered by a field that only coordinators have.
    """
    known = {"producer_id": 1, "transactional_id": "billing-1", "state": "Ongoing", "coordinator": 2}
    opened = [{"producer_id": 1, "partition": 3}, {"producer_id": 7, "partition": 3}]
    hanging = {"producer_id": 7, "partition": 3, "transactional_id": None, "state": None, "coordinator": None}
    assert join_by_producer_id(opened, [known], only_known=False) == [known | {"partition": 3}, hanging]
    assert join_by_producer_id(opened, [known], only_known=True) == [known | {"partition": 3}]
