"""The rate of a push subscription alone, and beside one whose receiver hangs. One gateway serves both."""

import statistics
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import click
from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.admin.subscriptions import control
from quorumlog.testing import LocalCluster
from tests.gateway.push.processes import gateway, receiver, url_of
from tests.gateway.push.receivers import Hook
from tests.support.waiting import wait_until

TOPIC, RECORD_BYTES = "orders", 200
WARM_SHARE = 0.2
TIMEOUT_S = 600


@click.command("push")
@click.option("--records", default=20_000, show_default=True, help="Of each measurement.")
@click.option("--rounds", default=3, show_default=True, help="Pairs of measurements.")
def command(records: int, rounds: int) -> None:
    """Push a topic, alone and beside a subscription whose receiver hangs."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        cluster = stack.enter_context(LocalCluster(nodes=3))
        admin = stack.enter_context(Admin(cluster.bootstrap_servers))
        port, stuck = stack.enter_context(Hook(listens=False)), stack.enter_context(Hook())
        stuck.respond = stuck.hang
        cluster.create_topic(TOPIC, partitions=6)
        (accepted := directory / "accepted").touch()
        secret = control.create(admin, control.SubscriptionSpec("healthy", TOPIC, control.PushEndpoint(url_of(port))))
        stack.enter_context(receiver(port, secret, accepted, 0, directory / "receiver"))
        stack.enter_context(gateway(cluster.bootstrap_servers, [port, stuck], directory / "gateway"))
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "enable.idempotence": True, "log_level": 2})
        alone, beside = [], []
        for _ in range(rounds):
            alone.append(_rate(producer, accepted, records))
            control.create(admin, control.SubscriptionSpec("hanging", TOPIC, control.PushEndpoint(url_of(stuck))))
            stuck.requests.clear()
            _write(producer, 100)
            stuck.wait_for(1)
            beside.append(_rate(producer, accepted, records))
            control.delete(admin, "hanging")
    for name, rates in (("alone", alone), ("beside a receiver that hangs", beside)):
        click.echo(f"{name}: {statistics.median(rates):,.0f} records/s ({min(rates):,.0f} to {max(rates):,.0f})")
    click.echo(f"ratio: {statistics.median(beside) / statistics.median(alone):.2f}")


def _write(producer: Producer, records: int) -> None:
    for number in range(records):
        producer.produce(TOPIC, b"x" * RECORD_BYTES, str(number))
    if producer.flush(TIMEOUT_S):
        raise click.ClickException("the cluster has not acknowledged all records")


def _rate(producer: Producer, accepted: Path, records: int) -> float:
    def count() -> int:
        return accepted.stat().st_size // (RECORD_BYTES + 1)

    before = count()
    _write(producer, records)
    wait_until(lambda: count() >= before + records * WARM_SHARE, timeout_s=TIMEOUT_S, pause_s=0.02)
    began, first = time.monotonic(), count()
    if first >= before + records:
        raise click.ClickException("the push was too short to measure: raise --records")
    wait_until(lambda: count() >= before + records, timeout_s=TIMEOUT_S, pause_s=0.02)
    return (count() - first) / (time.monotonic() - began)
