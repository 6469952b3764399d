"""Tests of three replicas under random crashes, power cuts, elections and network faults (see trio.py)."""

import pytest

from tests.partitions.trio import NODES, Trio, run
from tests.sorting import slow_except


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("seed", slow_except(range(5), range(40)))
def test_no_committed_record_is_lost_or_changed(seed: int) -> None:
    """Under random faults, the logs match below the high watermark, and every ISR member has all committed records.

    When the faults end, all replicas rejoin the ISR.
    """
    trio = run(seed, steps=500, min_insync_replicas=1 + seed % 2)
    assert trio.state.isr == NODES


@pytest.mark.slow
def test_the_seeds_replicate_in_rounds_too() -> None:
    """Followers stay connected long enough to catch up, so the seeds also check the path of an ordinary batch."""
    trios = [run(seed, steps=500, min_insync_replicas=1 + seed % 2) for seed in range(20)]
    assert sum(trio.rounds_received for trio in trios) >= 40
    assert sum(trio.rounds_sent_at_once for trio in trios) >= 20


def test_a_quiet_trio_commits_on_all_three() -> None:
    """Without faults, a record is committed on all three replicas and can be read from both followers."""
    trio = Trio(0)
    trio.produce(1)
    trio.heal()
    trio.check_readers()
    assert trio.followers_read == 2
    assert {trio.partition_of(n).high_watermark for n in NODES} == {trio.partition_of(1).log_end_offset}
    assert trio.committed
