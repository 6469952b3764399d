"""Produce over HTTP: the gateway, another REST proxy on the same cluster, and confluent-kafka without a proxy."""

import contextlib
import http.client
import json
import statistics
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from urllib.parse import urlsplit

import click
from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.testing import LocalCluster

RECORDS = 100
VALUES = [{"id": number, "text": "x" * 80} for number in range(RECORDS)]
BODY = json.dumps({"records": [{"key": f"key-{one['id']}", "value": one} for one in VALUES]}).encode()
HEADERS = {"Content-Type": "application/vnd.kafka.json.v2+json"}
TIMEOUT_S = 60.0
Client = Callable[[str], contextlib.AbstractContextManager[Callable[[], None]]]  # for a topic, a way to send one request


@click.command("gateway")
@click.option("--bootstrap-server", "servers", help="A running cluster. By default, three nodes are started.")
@click.option("--rival", metavar="URL", help="A REST proxy that runs on that cluster, and waits for all replicas (acks=all).")
@click.option("--clients", default=8, help="Each sends a request when its last one is acknowledged.")
@click.option("--seconds", default=5.0, help="Of each turn.")
@click.option("--rounds", default=3)
def command(servers: str | None, rival: str | None, clients: int, seconds: float, rounds: int) -> None:
    """Records a second, in requests of 100 JSON records of 100 bytes with keys, to three partitions."""
    if rival and not servers:
        raise click.UsageError("--rival needs --bootstrap-server")
    with contextlib.ExitStack() as stack:
        servers = servers or stack.enter_context(LocalCluster(nodes=3)).bootstrap_servers
        admin = stack.enter_context(Admin(servers))
        ways: dict[str, Client] = {"gateway": partial(_over_http, stack.enter_context(_gateway(servers)))}
        ways |= {"rival": partial(_over_http, rival)} if rival else {}
        ways["confluent-kafka"] = partial(_directly, servers)
        rates: dict[str, list[float]] = {name: [] for name in ways}
        for _ in range(rounds):
            for name, client in ways.items():
                rates[name].append(_turn(admin, client, clients, seconds))
    for name, found in rates.items():
        ratio = statistics.median(rates["gateway"]) / statistics.median(found)
        spread = f"{min(found):,.0f} to {max(found):,.0f}"
        click.echo(f"{name}: {statistics.median(found):,.0f} records/s ({spread}); the gateway has {ratio:.2f} times that")


def _turn(admin: Admin, client: Client, count: int, seconds: float) -> float:
    """The log must have each record that is counted."""
    topic = admin.topics.create(f"bench-gateway-{uuid.uuid4()}", partitions=3)

    def repeat(send: Callable[[], None], until_s: float) -> int:
        sent = 0
        while not sent or time.monotonic() < until_s:
            send()
            sent += RECORDS
        return sent

    try:
        with contextlib.ExitStack() as stack, ThreadPoolExecutor(count) as pool:
            senders = [stack.enter_context(client(topic.name)) for _ in range(count)]
            warming = sum(pool.map(partial(repeat, until_s=time.monotonic() + 2), senders))
            began_s = time.monotonic()
            sent = sum(pool.map(partial(repeat, until_s=began_s + seconds), senders))
            rate = sent / (time.monotonic() - began_s)
        if (stored := sum(log.end for log in admin.topics.watermarks(topic.places()).values())) != warming + sent:
            raise click.ClickException(f"{warming + sent} records were acknowledged, but the log has {stored}")
        return rate
    finally:
        admin.topics.delete(topic.name)


@contextlib.contextmanager
def _gateway(servers: str) -> Iterator[str]:
    words = [sys.executable, "-m", "quorumlog.cli.main", "gateway", "--port", "0", "--bootstrap-server", servers]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            yield process.stdout.readline().split()[-1]
        finally:
            process.terminate()


@contextlib.contextmanager
def _over_http(url: str, topic: str) -> Iterator[Callable[[], None]]:
    def send() -> None:
        connection.request("POST", f"/topics/{topic}", BODY, HEADERS)
        body = (response := connection.getresponse()).read()
        if response.status != 200:
            raise click.ClickException(f"{url} responds with {response.status}: {body[:200]!r}")

    with contextlib.closing(http.client.HTTPConnection(urlsplit(url).netloc, timeout=TIMEOUT_S)) as connection:
        yield send


@contextlib.contextmanager
def _directly(servers: str, topic: str) -> Iterator[Callable[[], None]]:
    producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True, "socket.nagle.disable": True, "log_level": 2})
    records = [(json.dumps(one).encode(), f'"key-{one["id"]}"'.encode()) for one in VALUES]

    def send() -> None:
        for value, key in records:
            producer.produce(topic, value, key)
        if producer.flush(TIMEOUT_S):
            raise click.ClickException("the records are not acknowledged")

    yield send
