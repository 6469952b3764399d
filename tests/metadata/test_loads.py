"""Tests of incremental load reports, which omit idle partitions."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.metadata.replicas.loads import Loads
from quorumlog.metadata.replicas.requests import ReportLoads, TopicLoads
from quorumlog.wire.errors import ClusterError
from tests.metadata.given import TOPIC_ID, image_of, state

IMAGE = image_of((1, 2, 3), [state((1, 2, 3))])


@given(st.lists(st.tuples(st.sampled_from([0, 500, 10**8]), st.integers(1, 40)), max_size=5))
def test_a_report_that_leaves_a_partition_out_counts_as_one_without_traffic(periods: list[tuple[int, int]]) -> None:
    whole, short, last = Loads(), Loads(), None
    for rate in (rate for rate, count in periods for _ in range(count)):
        topics = (TopicLoads(TOPIC_ID, (0,), (100,), (rate,)),)
        whole.note(ReportLoads(1, 1, topics), IMAGE)
        short.note(ReportLoads(1, 1, () if rate == last == 0 else topics, only_changes=last is not None), IMAGE)
        last = rate
        one, other = (loads.of_partition(TOPIC_ID, 0).bytes_per_s for loads in (whole, short))
        assert abs(one - other) <= 1


def test_a_new_controller_refuses_a_report_of_changes() -> None:
    loads = Loads()
    with pytest.raises(ClusterError, match="has not reported all"):
        loads.note(ReportLoads(1, 1, (), only_changes=True), IMAGE)
    assert not loads.reports
