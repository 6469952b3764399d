"""Tests that a gateway request is not failed or starved by other requests' invalid records or load."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from confluent_kafka import Message

from quorumlog.admin import Servers
from quorumlog.web.gateway import producing, slots
from quorumlog.web.gateway.failures import GatewayError
from tests.gateway.client import serving


def test_a_refused_record_fails_only_its_own_request(cluster, monkeypatch):
    monkeypatch.setitem(producing.SETTINGS, "linger.ms", 30)  # so that requests share batches
    topic = cluster.create_topic(partitions=1, configs={"cleanup.policy": "compact"})
    with serving(Servers(cluster.bootstrap_servers)) as rest, ThreadPoolExecutor(8) as pool:

        def send(number):
            return rest.http.post(f"/topics/{topic}/records{f'?key={number}' if number % 4 else ''}", content=str(number))

        assert [one.status_code for one in pool.map(send, range(16))] == [422, 200, 200, 200] * 4
        assert sorted(rest.values(topic)) == [number for number in range(16) if number % 4]


def test_a_record_is_not_resent_behind_a_later_one():
    outcomes = [producing._SharedRefusal(0), producing._SharedRefusal(1), Message(partition=0), producing._SharedRefusal(0)]
    again = producing._to_resend([(b"k", b"v", None, None)] * 4, outcomes)
    assert again == {1: (b"k", b"v", 1, None), 3: (b"k", b"v", 0, None)}


def test_slots_remain_beside_many_users_whose_requests_wait():
    requests = slots.Requests()
    with ExitStack() as waiting:
        for user, share in zip("abcde", (256, 128, 64, 32, 16), strict=True):
            for _ in range(share):
                waiting.enter_context(requests.user_slot(user))
            with pytest.raises(GatewayError, match=f"{share} requests of user '{user}'"):
                waiting.enter_context(requests.user_slot(user))
