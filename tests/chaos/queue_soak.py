"""A soak test that sends records through share groups while members, leaders and coordinators are killed.

Run it with `python -m tests.chaos.queue_soak`.
"""

import itertools
import multiprocessing
import random
import shutil
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import click
from confluent_kafka import Producer

from quorumlog.chaos.load.ledger import Ledger
from quorumlog.chaos.load.values import name_in, seal
from quorumlog.checker.analysis import check
from quorumlog.checker.history import HistoryWriter, Operation, Outcome, Send, read_history
from quorumlog.testing import LocalCluster
from tests.chaos.local_target import SETTINGS
from tests.chaos.result import ROOT
from tests.chaos.workloads.queue_members import QueueMember
from tests.chaos.workloads.queues import Queue, queue_counts
from tests.chaos.workloads.share_clients import Subscription
from tests.cluster.raw import RawConnection, bugs_in
from tests.support.events import create_topic
from tests.support.waiting import wait_until

KEPT = ROOT / ".run" / "queue-soak"
PARTITIONS, KEYS, MEMBERS_PER_ROUND = 3, 20_000, 2
PATIENCE_S = 120.0


@click.command()
@click.option("--records", default=500_000, show_default=True, help="Half of them pass a group with order by key.")
@click.option("--members", default=20, show_default=True, help="Processes, of both groups together.")
@click.option("--rounds", default=8, show_default=True, help="Each one sends its share, and kills two members and a node.")
@click.option("--seed", default=1, show_default=True)
def main(records: int, members: int, rounds: int, seed: int) -> None:
    """Send records through two share groups while killing members and nodes, and check the history.

    The status is 1 if the checker finds an anomaly, a group does not finish, or a node logs a bug.
    """
    shutil.rmtree(KEPT, ignore_errors=True)
    KEPT.mkdir(parents=True)
    settings = {name: value for name, value in SETTINGS.items() if name.startswith(("group_", "offsets_", "leader_"))}
    with LocalCluster(directory=KEPT / "cluster", settings=settings) as cluster, HistoryWriter(KEPT / "main.jsonl") as history:
        soak = QueueSoak(cluster, Ledger(history), random.Random(seed))
        complaints = soak.run(records, members, rounds) + list(bugs_in(cluster))
    operations = [operation for path in sorted(KEPT.glob("*.jsonl")) for operation in _read_complete_lines(path)]
    complaints += [f"{anomaly.kind} in {anomaly.key}: {anomaly.message}" for anomaly in check(operations).anomalies]
    click.echo(f"acknowledged {soak.acknowledged:,} of {records:,}; killed {dict(soak.killed)}; {soak.seconds:.0f} s")
    for name, counts in queue_counts(operations).items():
        click.echo(f"{name}: {counts}")
    if soak.acknowledged != records:
        complaints.append("not all records were acknowledged")
    if complaints:
        raise click.ClickException("\n".join([*complaints[:20], f"{len(complaints)} in all; see {KEPT}"]))
    shutil.rmtree(KEPT)


class QueueSoak:
    """A soak run that feeds two share groups, and kills their members and nodes. `run` owns the member processes."""

    def __init__(self, cluster: LocalCluster, ledger: Ledger, rng: random.Random) -> None:
        self.killed: Counter[str] = Counter()
        self.acknowledged, self.seconds = 0, 0.0
        self._cluster, self._ledger, self._rng = cluster, ledger, rng
        self._members: dict[multiprocessing.process.BaseProcess, Subscription] = {}
        self._context = multiprocessing.get_context("forkserver")
        self._context.set_forkserver_preload(["tests.chaos.workloads", "tests.chaos.local_target", "quorumlog.testing"])
        self._queues = []
        bootstrap = cluster.bootstrap_servers
        for topic in ("jobs", "keyed-jobs"):
            create_topic(bootstrap, topic, partitions=PARTITIONS)
            self._queues.append(Queue(bootstrap, topic, ledger, partitions=PARTITIONS, replicas=3, is_ordered=topic != "jobs"))
        config = {"enable.idempotence": True, "batch.num.messages": 200, "message.timeout.ms": 0, "log_level": 0}
        self._producer = Producer({"bootstrap.servers": bootstrap, "queue.buffering.max.messages": 0, **config})

    def run(self, records: int, members: int, rounds: int) -> list[str]:
        try:
            for number in range(members):
                self._start_member(self._queues[number % 2].subscription)
            for number, (role, queue) in enumerate(itertools.islice(self._victims(), rounds)):
                with self._sending(range(records * number // rounds, records * (number + 1) // rounds)):
                    click.echo(
                        f"{self._ledger.now():4.0f} s: killing the {role} of {queue.subscription.group}; lags {queue.lags()}"
                    )
                    self._kill(role, queue.subscription)
            deadline = time.monotonic() + PATIENCE_S + records / 1_000
            complaints = [complaint for queue in self._queues for complaint in queue.read_to_the_end(deadline)]
            self.seconds = self._ledger.now()
            return complaints + [f"{member.name} has ended by itself" for member in self._members if not member.is_alive()]
        finally:
            for member in self._members:
                member.kill()
                member.join()

    def _victims(self) -> Iterator[tuple[str, Queue]]:
        return itertools.cycle(itertools.product(("leader", "coordinator"), self._queues))

    @contextmanager
    def _sending(self, numbers: Sequence[int]) -> Iterator[None]:
        """Produce a record per number, run the block while they are in flight, and then record the acknowledged ones."""
        invoked, sends = self._ledger.now(), list[Send]()

        def on_delivery(error, message) -> None:
            if error is None:
                name = name_in(message.key(), message.value())
                sends.append(Send(f"{message.topic()}-{message.partition()}", name, message.offset()))

        for number in numbers:
            key, topic = b"key-%d" % self._rng.randrange(KEYS), self._queues[number % 2].subscription.topic
            self._producer.produce(topic, seal(str(number), key, b"x" * 80), key, on_delivery=on_delivery)
        yield
        self._producer.flush(PATIENCE_S)
        self.acknowledged += len(sends)
        self._ledger.write(Operation(self._ledger.new_process(), "send", invoked, self._ledger.now(), Outcome.OK, tuple(sends)))

    def _kill(self, role: str, subscription: Subscription) -> None:
        for member in self._rng.sample(list(self._members), MEMBERS_PER_ROUND):
            member.kill()
            member.join()
            self._start_member(self._members.pop(member))
        node = self._node_with_role(role, subscription)
        self._cluster.kill(node)
        self.killed.update({role: 1, "member": MEMBERS_PER_ROUND})
        self._cluster.start(node)

    def _node_with_role(self, role: str, subscription: Subscription) -> int:
        if role == "leader":
            return self._cluster.leader(subscription.topic, self._rng.randrange(PARTITIONS))
        with RawConnection(subscription.bootstrap.split(",")[0]) as node:

            def coordinator():
                response = node.ask("find_coordinator", 3, key=subscription.group, key_type=0)
                return None if response.error_code else response

            return wait_until(coordinator, f"{subscription.group} has a coordinator", timeout_s=PATIENCE_S, pause_s=0.1).node_id

    def _start_member(self, subscription: Subscription) -> None:
        arguments = (subscription, self._ledger.new_process(), self._ledger.started, self._rng.getrandbits(64))
        member = self._context.Process(target=_work, args=arguments, daemon=True)
        member.start()
        self._members[member] = subscription


def _work(subscription: Subscription, process: int, started: float, seed: int) -> None:
    """Run one share group member in this process, writing its operations to a history file, until it fails."""

    def now() -> float:
        return time.monotonic() - started

    with HistoryWriter(KEPT / f"member-{process}.jsonl") as history:
        member = QueueMember(subscription, history.write, now, process=process, rng=random.Random(seed), may_be_killed=True)
        member.run()
    raise SystemExit(repr(member.failure))


def _read_complete_lines(path: Path) -> list[Operation]:
    """Read the operations in a history file, after truncating a last line that a kill left incomplete."""
    path.write_bytes(path.read_bytes().rpartition(b"\n")[0])
    return read_history(path)


if __name__ == "__main__":
    main(prog_name="python -m tests.chaos.queue_soak")
