"""Runs all clients on each unusual log at once, with both isolation levels and otherwise default settings.

A consumer that *tails* starts with the log, and gets one batch in each response. A *late* one starts when the log is complete,
and gets its batches together.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, nullcontext, suppress
from dataclasses import dataclass
from functools import partial
from itertools import groupby, pairwise

from tests.clients.driver import CALL_TIMEOUT_S, Client, Member, NotSupported
from tests.clients.matrix import Cell
from tests.clients.peers import Kafka, Peer
from tests.clients.run import Chosen, run_cell
from tests.support.waiting import wait_until

from .logs import LOGS, ON_KAFKA, RESPONSES, WITH_TRANSACTIONS, Log, Steps, own_node
from .relay import FetchRelay

SECTION = "unusual logs"
SIDE_BY_SIDE = 3
STEP_TIMEOUT_S = 45.0
WITHOUT_TRANSACTIONS = {"kafka-go": "kafka-go gives markers and aborted records to the application"}


@dataclass(slots=True)
class Consumer:
    client: Client
    member: Member
    is_committed: bool
    is_late: bool
    offsets: list[int]  # that it has fetched
    is_stuck: bool = False

    def expected(self, log: Log) -> list[tuple[int, bytes]]:
        return sorted((log.committed if self.is_committed else log.committed | log.aborted).items())

    def has_read(self, log: Log) -> bool:
        return self.offsets[-1:] == [log.end] and len(self.member.records) >= len(self.expected(log))

    def check(self, log: Log) -> None:
        name, received = self.member.name, [(offset, message.value) for offset, message in self.member.records]
        assert not self.member.errors, f"{name}: {self.member.errors[0]}"
        assert not self.is_stuck, f"{name} is stuck after the offsets {self.offsets[-3:]}; the log ends at {log.end}"
        assert received == self.expected(log), f"{name} got {received}, expected were {self.expected(log)}"
        # Each new position is the result of another response.
        has_records = [any(start <= at < end for at in log.committed) for start, end in pairwise(self.offsets)]
        in_a_row = max((len(list(run)) for has_any, run in groupby(has_records) if not has_any), default=0)
        assert self.is_late or in_a_row >= RESPONSES, f"{name} got only {in_a_row} responses in a row without records"


def run_tails(clients: Sequence[Client], peer: Peer, chosen: Chosen) -> list[Cell]:
    is_kafka = isinstance(peer, Kafka)
    titles = [title for title, log in LOGS.items() if (chosen(title) or chosen(SECTION)) and (log in ON_KAFKA or not is_kafka)]
    if not (titles and clients):
        return []
    with nullcontext(peer.bootstrap_servers) if is_kafka else own_node() as servers, ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        return [cell for cells in pool.map(partial(_cells, clients, servers), titles) for cell in cells]


def _cells(clients: Sequence[Client], servers: str, title: str) -> list[Cell]:
    unable = WITHOUT_TRANSACTIONS if LOGS[title] in WITH_TRANSACTIONS else {}
    check: Callable[[Client], None]
    try:
        with ExitStack() as stack:
            check = partial(
                _check, *_read([client for client in clients if client.name not in unable], LOGS[title](servers, stack), stack)
            )
    except Exception as error:
        check = partial(_fail, error)
    refusals = {name: partial(_fail, NotSupported(reason)) for name, reason in unable.items()}
    return [run_cell(SECTION, title, client.name, partial(refusals.get(client.name, check), client)) for client in clients]


def _check(log: Log, consumers: list[Consumer], client: Client) -> None:
    for consumer in consumers:
        if consumer.client is client:
            consumer.check(log)


def _fail(error: Exception, _client: Client) -> None:
    raise error


def _read(clients: Sequence[Client], steps: Steps, stack: ExitStack) -> tuple[Log, list[Consumer]]:
    log = next(steps)
    relay = stack.enter_context(FetchRelay(log.servers))
    consumers = _start(clients, log, relay, is_late=False)
    try:
        _wait(consumers, log)
        for _ in steps:
            _wait(consumers, log)
        consumers += _start(clients, log, relay, is_late=True)
        _wait(consumers, log)
    finally:
        wait([consumer.client.start("leave", member=consumer.member.name) for consumer in consumers], CALL_TIMEOUT_S)
    return log, consumers


def _start(clients: Sequence[Client], log: Log, relay: FetchRelay, *, is_late: bool) -> list[Consumer]:
    consumers = []
    for client in clients:
        for is_committed in (False, True):
            name = f"{client.name}-{log.topic}-{'late' if is_late else 'tail'}-read_{'' if is_committed else 'un'}committed"
            if not is_late:
                relay.limited.add(name)
            member = client.members[name] = Member(name)
            consumers.append(Consumer(client, member, is_committed, is_late, relay.offsets[name]))
            client.call("tail", member=name, topic=log.topic, bootstrap=relay.address, committed=is_committed)
    return consumers


def _wait(consumers: list[Consumer], log: Log) -> None:
    """Wait until every consumer has read to the log end, and mark those that time out as stuck.

    Consumers that are already stuck or have failed are not waited for.
    """

    def behind() -> list[Consumer]:
        return [consumer for consumer in consumers if not (consumer.is_stuck or consumer.member.errors or consumer.has_read(log))]

    with suppress(AssertionError):
        wait_until(lambda: not behind(), "all have read the log", timeout_s=STEP_TIMEOUT_S)
    for consumer in behind():
        consumer.is_stuck = True
