"""Tests that old records fill a link without queueing on it, and that their pieces make the same message again."""

import heapq
from itertools import count

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.node.replication.catching_up.copy_lane import CopyLane
from quorumlog.node.replication.catching_up.copy_window import CopyWindow
from quorumlog.node.replication.messages import PIECE, ArrivingPieces, BadMessage

SECONDS = 60


def copy_over(rate_at, round_trip_s, *, senders=1):
    """Copy without end over one link. Return the share of it that was used, and the longest wait in its queue."""
    windows = [CopyWindow() for _ in range(senders)]
    totals = [0] * senders
    wakes_at = [0.0] * senders
    order = count()
    confirmations = []
    now = free_at = busy_s = longest_wait_s = 0.0
    while now < SECONDS:
        for number, window in enumerate(windows):
            while size := min(window.room(now), 512 << 10):
                if pause_s := window.pause_s(now):
                    if wakes_at[number] <= now:
                        wakes_at[number] = now + pause_s + 0.001
                        heapq.heappush(confirmations, (wakes_at[number], next(order), number, 0))
                    break
                window.on_sent(size, now)
                totals[number] += size
                busy_s += size / rate_at(now)
                free_at = max(free_at, now) + size / rate_at(now)
                longest_wait_s = max(longest_wait_s, free_at - now)
                heapq.heappush(confirmations, (free_at + round_trip_s(now), next(order), number, totals[number]))
        now, _, number, total = heapq.heappop(confirmations)
        windows[number].on_received(total, now)
    return busy_s / now, longest_wait_s


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("rate", [500e3, 4e6, 100e6])
@pytest.mark.parametrize("round_trip_s", [0.001, 0.03, 0.08])
@pytest.mark.parametrize("senders", [1, 2])
def test_a_copy_fills_the_link_and_adds_less_than_250_ms(rate, round_trip_s, senders):
    used, longest_wait_s = copy_over(lambda _: rate, lambda _: round_trip_s, senders=senders)
    assert used > 0.85
    assert longest_wait_s < 0.25


def test_a_delay_with_another_cause_does_not_stop_the_copy():
    used, _ = copy_over(lambda _: 10e6, lambda now: 0.001 if now < 5 else 0.2)
    assert used > 0.7


@given(st.lists(st.binary(min_size=1, max_size=300), min_size=1, max_size=5), st.integers(1, 400))
def test_the_pieces_of_a_message_make_that_message(buffers, piece_bytes_max):
    lane, arriving, results = CopyLane(piece_bytes_max=piece_bytes_max), ArrivingPieces(), []
    lane.begin_message(buffers)
    while lane.has_message:
        assert lane.window.room(0)
        results.append(arriving.add(b"".join(lane.next_piece(0))))
        lane.window.on_received(arriving.total_bytes, 0)
    assert results == [None] * (len(results) - 1) + [b"".join(buffers)]


@pytest.mark.parametrize("piece", [bytes([PIECE]), bytes([PIECE, 1])])
def test_an_empty_piece_is_refused(piece):
    with pytest.raises(BadMessage):
        ArrivingPieces().add(piece)
