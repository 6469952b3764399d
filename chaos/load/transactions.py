"""Transactional clients on two topics of their own: writers to one, movers from it to the other, and who reads both.

At the end the writers leave nothing open; each partition gets a last record that is in no transaction, so that it ends with
something to be read, whatever markers and aborted records lie before; the movers move all of that; then the other topic gets
its last records, and readers may start over.
"""

import functools
import random
import time
from collections.abc import Callable, Mapping, Sequence

from confluent_kafka import Consumer, KafkaException, TopicPartition

from quorumlog.checker.history import Operation, Outcome, Send
from quorumlog.host.waiting import attempts

from .consuming import ConfluentConsumer
from .consuming import Consumer as AssignedConsumer
from .hanging import close
from .isolated import IsolatedTransactions, prepare
from .ledger import Ledger, Sent
from .movers import Mover
from .once import not_once
from .producing import Answer, ConfluentProducer
from .readers import Reader
from .settings import Bootstrap, connection_settings
from .threads import join
from .transacting import ConfluentTransactions, Transactions
from .transactors import Transactor
from .values import seal

TRANSACTIONAL, MOVED = "transactional", "moved"
MOVERS = 2
TRANSACTIONS_PER_S = 2.0  # of one writer, while nothing is in its way
TIMEOUTS_S = (16.0, 60.0)  # librdkafka wants more than one request may take (`transacting.REQUEST_S`)
ASK_S = 4.0
LOOK_EVERY_S = 0.2


def isolated_writer(bootstrap: Bootstrap, topic: str, transactional_id: str, *, timeout_s: float) -> IsolatedTransactions:
    return IsolatedTransactions(functools.partial(ConfluentTransactions, bootstrap, topic, transactional_id, timeout_s=timeout_s))


class TransactionalWork:
    """The writers, movers and readers of the two topics. Its owner starts `threads` and `readers`."""

    def __init__(
        self,
        topics: dict[str, str],
        ledger: Ledger,
        *,
        bootstrap: Bootstrap,
        partitions: int,
        seed: int,
        writers: Sequence[Callable[..., Transactions]],
        readers: Mapping[str, Sequence[Callable[..., AssignedConsumer]]],
    ) -> None:
        """Prepare the clients. `topics` and `readers` have the keys TRANSACTIONAL and MOVED. A second reader wanders."""
        prepare()
        self.source, self.target = topics[TRANSACTIONAL], topics[MOVED]
        self.group = f"{self.source}-movers"
        self._writers = writers
        self._ledger = ledger
        self._bootstrap = bootstrap
        self._partitions = range(partitions)
        self.transactors = [self._transactor(number, partitions, seed) for number in range(len(writers))]
        self.movers = [self._mover(number, seed) for number in range(MOVERS)]
        self.readers = [
            self._reader(topics[name], library, partitions, wanders=place == 1, rng=random.Random(f"{seed} {name} {place}"))
            for name, libraries in readers.items()
            for place, library in enumerate(libraries)
        ]

    def _transactor(self, number: int, partitions: int, seed: int) -> Transactor:
        rng = random.Random(f"{seed} transactor {number}")
        name = f"{self.source}-writer-{number}"
        return Transactor(
            name,
            self._ledger,
            functools.partial(self._writers[number], self._bootstrap, self.source, name, timeout_s=TIMEOUTS_S[number % 2]),
            functools.partial(ConfluentConsumer, self._bootstrap, self.source, committed=True),
            topic=self.source,
            partitions=partitions,
            transactions_per_s=TRANSACTIONS_PER_S,
            rng=rng,
        )

    def _mover(self, number: int, seed: int) -> Mover:
        transactional_id = f"{self.target}-mover-{number}"
        return Mover(
            f"mover of {self.source} m{number}",
            self._ledger,
            functools.partial(isolated_writer, self._bootstrap, self.target, transactional_id, timeout_s=TIMEOUTS_S[0]),
            bootstrap=self._bootstrap,
            group=self.group,
            source=self.source,
            target=self.target,
            rng=random.Random(f"{seed} mover {number}"),
        )

    def _reader(
        self, topic: str, library: Callable[..., AssignedConsumer], partitions: int, *, wanders: bool, rng: random.Random
    ) -> Reader:
        connect = functools.partial(library, self._bootstrap, topic, committed=True)
        name = f"{topic} read by {library.__name__}"
        return Reader(name, self._ledger, connect, topic=topic, partitions=partitions, wanders=wanders, rng=rng)

    @property
    def threads(self) -> list[Transactor | Mover]:
        return [*self.transactors, *self.movers]

    # --- the end

    def end(self, deadline: float) -> list[str]:
        """Wait until all records are moved and no transaction is open, and return what is missing of that."""
        for transactor in self.transactors:
            transactor.finish(deadline)
        complaints = join(self.transactors, deadline) + self._close_off(self.source, deadline)
        for mover in self.movers:
            mover.hurry()
        complaints += self._all_moved(deadline)
        for mover in self.movers:
            mover.finish()
        return complaints + join(self.movers, deadline) + self._close_off(self.target, deadline)

    def unmoved(self, operations: Sequence[Operation]) -> list[str]:
        return not_once(operations, self.source, self.target)

    def _close_off(self, topic: str, deadline: float) -> list[str]:
        """Wait until no transaction is open, and append a last record to each partition. Return what has failed."""
        missing = self._until(deadline, lambda: self._unstable(topic))
        return [missing] if missing else self._send_last(topic, deadline)

    def _unstable(self, topic: str) -> str | None:
        committed, written = (self._ends(topic, isolation) for isolation in ("read_committed", "read_uncommitted"))
        if committed and committed == written:
            return None
        return f"transactions are open in {topic}: its partitions are stable up to {committed} of {written}"

    def _ends(self, topic: str, isolation: str) -> dict[int, int]:
        """Return the end offset of each partition, or nothing if the cluster does not respond."""
        return self._asked(
            isolation,
            lambda consumer: {
                number: consumer.get_watermark_offsets(TopicPartition(topic, number), timeout=ASK_S)[1]
                for number in self._partitions
            },
        )

    def _all_moved(self, deadline: float) -> list[str]:
        ends: dict[int, int] = {}

        def missing() -> str | None:
            ends.update(ends or self._ends(self.source, "read_committed"))
            committed = self._asked("read_committed", self._committed)
            return None if ends and committed == ends else f"{self.group} has moved {committed} of {ends}"

        complaint = self._until(deadline, missing)
        return [complaint] if complaint else []

    def _committed(self, consumer: Consumer) -> dict[int, int]:
        found = consumer.committed([TopicPartition(self.source, number) for number in self._partitions], timeout=ASK_S)
        return {place.partition: place.offset for place in found if place.error is None}

    def _asked(self, isolation: str, ask: Callable[[Consumer], dict[int, int]]) -> dict[int, int]:
        consumer = Consumer(
            {
                **connection_settings(self._bootstrap),
                "group.id": self.group,
                "enable.auto.commit": False,
                "isolation.level": isolation,
                "log_level": 0,
            }
        )
        try:
            return ask(consumer)
        except KafkaException:
            return {}
        finally:
            close(consumer)

    @staticmethod
    def _until(deadline: float, missing: Callable[[], str | None]) -> str | None:
        for _ in attempts(deadline - time.monotonic(), pause_s=LOOK_EVERY_S):
            if (lack := missing()) is None:
                break
        return lack

    def _send_last(self, topic: str, deadline: float) -> list[str]:
        process, invoked = self._ledger.new_process(), self._ledger.now()
        answers: dict[int, Answer] = {}
        producer = ConfluentProducer(self._bootstrap, topic, idempotent=True)
        for number in self._partitions:
            producer.send(
                number, None, seal(f"p{process}-{number}", None, b"the end"), functools.partial(answers.__setitem__, number)
            )
        while len(answers) < len(self._partitions) and time.monotonic() < deadline:
            producer.poll(LOOK_EVERY_S)
        producer.close(ASK_S)
        sent = [
            Sent(Send(f"{topic}-{number}", f"p{process}-{number}", answer.offset), answer.outcome)
            for number, answer in sorted(answers.items())
        ]
        self._ledger.sent(process, invoked, self._ledger.now(), sent)
        done = sum(record.outcome is Outcome.OK for record in sent)
        return [] if done == len(self._partitions) else [f"{topic} could be closed off on {done} of its partitions"]
