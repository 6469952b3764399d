"""The scenario that chooses nothing: each client writes while all nodes restart, and then 400 days pass.

The cluster, its topics and queues, and the producers have their default settings. So have the consumers, except that they begin
at the earliest offset. The cluster is in memory, because its time must jump. All clients share it.
"""

import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import combinations

from quorumlog.clients import jobs
from quorumlog.testing import Cluster
from tests.clients.catalogue import ONLY_TAILING
from tests.clients.driver import Client, Member
from tests.clients.matrix import Cell
from tests.clients.run import Chosen, run_cell
from tests.clients.stage import WAIT_S
from tests.support.waiting import wait_until
from tests.tiering.shop import write
from tests.upgrade.contents import read_values

SECTION = "defaults"
TITLE = "records, jobs and positions after restarts and 400 days"
NODES = (1, 2, 3)
DAY_S = 86_400
LINK_S = 0.02  # so that the followers lack the newest records at each handover
SENT_AT_ONCE = 20
JOBS = [f"job {number}" for number in range(5)]


@dataclass(slots=True)
class Service:
    """One client's topic and group, what it has been promised, and its first failure."""

    client: Client
    sent_count: int = 0
    acknowledged: set[bytes] = field(default_factory=set)
    position: int = 0  # the offset at which its group has stopped
    failure: Exception | None = None

    @property
    def name(self) -> str:
        return f"orders-of-{self.client.name}"


def run_defaults(clients: Sequence[Client], is_chosen: Chosen) -> list[Cell]:
    """Run the scenario with all clients together, and return a cell for each. A lost job fails all of them."""
    if not is_chosen(TITLE):
        return []
    services = [Service(client) for client in clients]
    try:
        _live_through(services)
    except Exception as error:
        for service in services:
            service.failure = service.failure or error
    return [run_cell(SECTION, TITLE, service.client.name, partial(_raise_failure, service)) for service in services]


def _live_through(services: list[Service]) -> None:
    with Cluster(len(NODES)) as cluster, ThreadPoolExecutor(len(services)) as pool:

        def each(step: Callable[[Cluster, Service], None]) -> Iterator[None]:
            return pool.map(partial(_try_step, step, cluster), services)

        for service in services:
            cluster.create_topic(service.name)
        _leave_jobs(cluster)
        list(each(_send))
        list(each(_read_and_stop))

        has_restarted = threading.Event()
        sending = each(partial(_send_until, has_restarted))
        try:
            _restart_each_node(cluster, [service.name for service in services])
        finally:
            has_restarted.set()
        list(sending)

        cluster.advance(400 * DAY_S)
        cluster.advance(DAY_S)  # each periodic search for what has expired runs again
        cluster.heal()  # the clocks return to those of the clients
        list(each(_resume))
        _find_jobs(cluster)


def _try_step(step: Callable[[Cluster, Service], None], cluster: Cluster, service: Service) -> None:
    if service.failure is None:
        try:
            step(cluster, service)
        except Exception as error:
            service.failure = error


def _raise_failure(service: Service) -> None:
    if service.failure is not None:
        raise service.failure


def _restart_each_node(cluster: Cluster, topics: list[str]) -> None:
    """Stop each node cleanly while it leads all these topics, and start it again."""
    for one, other in combinations(NODES, 2):
        cluster.slow_link(one, other, seconds=LINK_S)
    for node in NODES:
        for topic in topics:
            cluster.move(topic, to=node)
        cluster.restart(node)
        cluster.settled()


# --- records and positions


def _send(cluster: Cluster, service: Service) -> None:
    values = [str(service.sent_count + number) for number in range(SENT_AT_ONCE)]
    service.sent_count += SENT_AT_ONCE
    acknowledged = service.client.call("send", topic=service.name, bootstrap=cluster.bootstrap_servers, values=values)
    service.acknowledged |= {value.encode() for value in acknowledged}


def _send_until(stop: threading.Event, cluster: Cluster, service: Service) -> None:
    while not stop.is_set():
        _send(cluster, service)
    _send(cluster, service)


@contextmanager
def _reading(cluster: Cluster, service: Service) -> Iterator[Member]:
    """Read the topic up to its end, and leave after the `with` block. Except in Go, the consumer is a member of a group."""
    end = len(read_values(cluster, service.name))
    address = cluster.bootstrap_servers.split(",")[0]
    member = service.client.tail(service.name, service.name, address, committed=False)
    try:
        wait_until(lambda: member.errors or (0, end - 1) in member.places, f"{service.name} is read", timeout_s=WAIT_S)
        assert member.errors == []
        yield member
    finally:
        service.client.call("leave", member=member.name)


def _read_and_stop(cluster: Cluster, service: Service) -> None:
    assert len(service.acknowledged) == SENT_AT_ONCE
    if service.client.name not in ONLY_TAILING:
        with _reading(cluster, service) as member:
            service.position = len(member.records)


def _resume(cluster: Cluster, service: Service) -> None:
    assert len(service.acknowledged) > 2 * SENT_AT_ONCE, "nothing was acknowledged during the restarts"
    stored = {value.encode() for value in read_values(cluster, service.name)}
    lost = service.acknowledged - stored
    assert not lost, f"{len(lost)} of {len(service.acknowledged)} acknowledged records are lost"
    with _reading(cluster, service) as member:
        first_offset, _ = member.records[0]
        assert first_offset == service.position, f"the consumer continues at {first_offset} instead of {service.position}"


# --- jobs


def _leave_jobs(cluster: Cluster) -> None:
    """Leave jobs that wait in the queue `mails`, and dead letters of the queue `images`."""

    def reject(_job: object) -> None:
        raise jobs.Reject("a bug")

    for queue in ("mails", "images"):
        cluster.create_queue(queue)
        write(cluster, queue, [(None, value) for value in JOBS])
    cluster.run_queue("images", reject)
    wait_until(lambda: len(read_values(cluster, "dlq.images")) == len(JOBS), "the dead letters", timeout_s=WAIT_S)


def _find_jobs(cluster: Cluster) -> None:
    done: list[str] = []
    cluster.run_queue("mails", lambda job: done.append(job.value.decode()))
    assert sorted(done) == JOBS, f"of the waiting jobs, these have run: {done}"
    assert sorted(read_values(cluster, "dlq.images")) == JOBS, "dead letters are gone"
