"""`python -m tests.clients.tuned`: runs each seed on quorumlog and on Kafka, and compares results and request counts."""

import random
import reprlib
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

import click

from tests.clients.access import Access
from tests.clients.catalogue import PROGRAMS
from tests.clients.driver import Client
from tests.clients.peers import Kafka, Peer, Quorumlog
from tests.clients.run import find_a_coordinator
from tests.clients.stage import ClientScenario

from .drawing import Tuning, random_tuning
from .observing import DELAYED, CountingRelay, Observation, observe

# A count may reach this multiple of Kafka's, plus a few more: batching and periodic requests depend on timing.
FACTOR_MAX, EXTRA_REQUESTS_MAX, EXTRA_DELAYS_MAX = 2, 10, 3


@click.command()
@click.option("--seed", type=int, default=lambda: random.randrange(1 << 30), help="The first seed; by default a fresh one.")
@click.option("--count", type=click.IntRange(1), default=40, show_default=True, help="The number of seeds.")
def main(seed: int, count: int) -> None:
    """Compare quorumlog with Apache Kafka under random client settings. The exit status is 1 if they differ."""
    tunings = [random_tuning(number) for number in range(seed, seed + count)]
    on_kafka = observe_all(tunings, Kafka())
    on_quorumlog = observe_all(tunings, Quorumlog())
    complaints = [
        f"{difference}\n    {tuning}"
        for tuning, ours, kafkas in zip(tunings, on_quorumlog, on_kafka, strict=True)
        for difference in differences(ours, kafkas)
    ]
    click.echo(f"\n{'quorumlog':>10}{'Kafka':>10}")
    for name in sorted({name for observation in on_quorumlog + on_kafka for name in observation.counts}):
        ours, kafkas = (sum(observation.counts[name] for observation in run) for run in (on_quorumlog, on_kafka))
        click.echo(f"{ours:10}{kafkas:10}  {name}")
    if complaints:
        raise click.ClickException("\n".join(complaints))
    click.echo(f"{count} seeds from {seed} on: no difference")


def observe_all(tunings: list[Tuning], peer: Peer) -> list[Observation]:
    with peer, CountingRelay(peer.bootstrap_servers) as relay, tempfile.TemporaryDirectory() as logs, ExitStack() as stack:

        def start(name: str) -> Client:
            return stack.enter_context(closing(Client(name, PROGRAMS[name](Access(relay.address)), Path(logs, name))))

        find_a_coordinator(peer)
        clients = {name: start(name) for name in {tuning.client for tuning in tunings}}
        observations = []
        for tuning in tunings:
            click.echo(f"{peer.name}: seed {tuning.seed}, {tuning.client}", err=True)
            scenario = ClientScenario(clients[tuning.client], peer, partial(start, tuning.client))
            observations.append(observe(tuning, scenario, relay))
        assert peer.bugs() == []
        return observations


def differences(ours: Observation, kafkas: Observation) -> Iterator[str]:
    for name, result in ours.results.items():
        if result != kafkas.results[name]:
            yield f"{name}: {reprlib.repr(result)}, but {reprlib.repr(kafkas.results[name])} with Kafka"
    for name, count in ours.counts.items():
        expected = kafkas.counts[name]
        allowed = expected + EXTRA_DELAYS_MAX if name == DELAYED else expected * FACTOR_MAX + EXTRA_REQUESTS_MAX
        if count > allowed:
            yield f"{name}: {count}, but {expected} with Kafka"


if __name__ == "__main__":
    main(prog_name="python -m tests.clients.tuned")
