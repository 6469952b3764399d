"""Tests that a failing webhook receiver shows in the health check, and in the node's and the gateway's metrics."""

from contextlib import ExitStack
from urllib.request import urlopen

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.admin.subscriptions import control
from quorumlog.local.layout import ReservedPorts
from quorumlog.testing import Cluster, LocalCluster
from quorumlog.web.gateway.push import AllowList, Pusher, outages
from tests.gateway.push import processes
from tests.gateway.push.receivers import LOOPBACK, Hook, resolve
from tests.support.waiting import wait_until


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.process
def test_a_dead_receiver_is_visible_until_it_is_back(monkeypatch):
    monkeypatch.setattr(outages, "LASTING_S", 0)
    monkeypatch.setattr(outages, "INTERVAL_S", 0)
    with LocalCluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin, Hook(lambda _: 500, listens=False) as hook:

        def expect(state, *warnings):
            wait_until(lambda: check_health(admin).warnings == [f"subscription s: {one}" for one in warnings])
            assert check_health(admin).healthy
            with urlopen(f"{cluster.schema_registry_url}/metrics", timeout=30) as response:
                assert f'quorumlog_subscription_state{{group="s",state="{state}"}} 1' in response.read().decode()

        def value(name, **labels):
            return gateway.metrics.registry.get_sample_value(f"quorumlog_push_{name}", {"subscription": "s", **labels})

        control.create(
            admin, control.SubscriptionSpec("s", cluster.create_topic("t"), control.PushEndpoint(hook.url), backoff_ms=100)
        )
        expect("running", "no gateway reaches the receiver")
        with Pusher(cluster.bootstrap_servers, AllowList([LOOPBACK]), resolve=resolve, poll_s=0.1) as gateway:
            expect("failing", "the receiver accepts no connections")
            hook.listen()
            expect("running")
            producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
            producer.produce("t", "one")
            producer.produce("t", "two")
            assert producer.flush(30) == 0
            expect("failing", "the receiver accepts no requests")
            hook.respond = lambda _: 204
            expect("running")
            wait_until(lambda: value("lag_seconds_count") == 2)
            assert [value("attempts_total", outcome=one) for one in ("2xx", "4xx", "5xx")] == [2, 0, len(hook.requests) - 2]
            assert value("attempts_total", outcome="unreachable") > 0
            assert (value("lag_seconds_count"), value("response_seconds_count")) == (2, len(hook.requests))
            control.pause(admin, "s")
            expect("paused")
            wait_until(lambda: not any(one.labels for metric in gateway.metrics.registry.collect() for one in metric.samples))


@pytest.mark.slow
@pytest.mark.process
def test_the_command_serves_the_metrics(tmp_path):
    with ExitStack() as stack, Cluster(nodes=1) as cluster, Hook() as hook:
        stack.callback((ports := ReservedPorts(1)).release)
        address = f"{LOOPBACK}:{ports.base_port}"
        with processes.gateway(cluster.bootstrap_servers, [hook], tmp_path / "log", "--metrics", address) as gateway:
            wait_until(lambda: gateway.check() or "is at" in gateway.log.read_text())
            with urlopen(f"http://{address}/metrics", timeout=30) as response:
                assert b"quorumlog_push_confirmed_timestamp_seconds" in response.read()
