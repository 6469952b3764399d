"""A soak test of webhook delivery: no record may be lost while gateways, receivers and nodes are killed.

Run it with `python -m tests.gateway.push.soak`.
"""

import random
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import click
from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.admin.subscriptions import control, stored
from quorumlog.admin.subscriptions.status import status_of
from quorumlog.testing import LocalCluster
from tests.gateway.push.processes import gateway, receiver, url_of
from tests.gateway.push.receivers import Hook
from tests.support.waiting import wait_until

TOPIC, KEYS, ROUNDS = "orders", 1_000, 18
STALLED_S = 120


@click.command()
@click.option("--records", default=100_000, show_default=True)
def main(records):
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        cluster = stack.enter_context(LocalCluster(nodes=3))
        admin, port = stack.enter_context(Admin(cluster.bootstrap_servers)), stack.enter_context(Hook(listens=False))
        cluster.create_topic(TOPIC, partitions=6)
        spec = control.SubscriptionSpec(
            "soak", TOPIC, control.PushEndpoint(url_of(port)), is_ordered=True, backoff_ms=50, backoff_max_ms=1_000
        )
        (accepted := directory / "accepted").touch()
        hook = stack.enter_context(receiver(port, control.create(admin, spec), accepted, 0.005, directory / "receiver"))
        gateways = [stack.enter_context(gateway(cluster.bootstrap_servers, [port], directory / name)) for name in "ab"]
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "enable.idempotence": True, "log_level": 2})
        began, kills = time.monotonic(), Counter()

        def arrived():
            return [int(line) for line in accepted.read_bytes().split(b"\n")[:-1]]

        def wait_for(count):
            while (before := len(set(arrived()))) < count:
                wait_until(lambda: time.sleep(0.2) or len(set(arrived())) > before, timeout_s=STALLED_S)

        for round_index in range(ROUNDS):
            first, end = records * round_index // ROUNDS, records * (round_index + 1) // ROUNDS
            for number in range(first, end):
                producer.produce(TOPIC, str(number), str(number % KEYS))
            assert producer.flush(STALLED_S) == 0
            wait_for(first + (end - first) // 4)  # so that each kill meets open requests
            kills[kind := ("gateway", "receiver", "node")[round_index % 3]] += 1
            if kind == "node":
                cluster.kill(node := cluster.leader(TOPIC, random.randrange(6)))
                time.sleep(2)
                cluster.start(node)
            else:
                (victim := hook if kind == "receiver" else random.choice(gateways)).check()
                victim.kill()
                victim.start()
            click.echo(f"{time.monotonic() - began:4.0f} s: killed a {kind}; {len(set(arrived())):,} have arrived")
        wait_for(records)
        wait_until(lambda: status_of(admin, stored.read_subscription(admin, "soak")).backlog == 0, timeout_s=STALLED_S)
        for process in gateways:
            process.check()
            assert "Traceback" not in (log := process.log.read_text()), log
        check(arrived(), records)
        assert not cluster.records("dlq.soak")
        click.echo(
            f"all {records:,} records have arrived in order by key, with {len(arrived()) - records:,} repeats: {dict(kills)}"
        )


def check(arrived, records):
    """Assert that every record arrived, and that first deliveries are in order for each key. Repeats are allowed."""
    seen = set()
    for number in arrived:
        assert number < KEYS or number - KEYS in seen, f"{number} has overtaken {number - KEYS}"
        seen.add(number)
    assert seen == set(range(records))


if __name__ == "__main__":
    main()
