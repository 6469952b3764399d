"""Client scenarios for transactions: commit and abort, transactional offsets, and producer fencing."""

import base64
from collections.abc import Sequence

from tests.clients.driver import wire_record
from tests.clients.scenarios import Scenario
from tests.clients.stage import WAIT_S, ClientScenario
from tests.cluster.libraries import Message, Refused
from tests.support.waiting import wait_until

FENCED = (47, 90)  # INVALID_PRODUCER_EPOCH, PRODUCER_FENCED: which one depends on the version and on the request
PARTITIONS = 2


class Transactor:
    """A handle to a transactional producer that runs in the client program under test."""

    def __init__(self, at: ClientScenario, name: str, topic: str, transactional_id: str) -> None:
        self._at, self._name, self._topic = at, at.name(name), topic
        at.client.call("transactor", transactor=self._name, transactional_id=transactional_id)

    def transact(self, texts: Sequence[str], end: str | None, offset: tuple[str, str, int, int] | None = None) -> None:
        """Send each text to every partition in a transaction, then commit, abort or (if `end` is None) leave it open."""
        records = [wire_record(Message(text.encode(), partition=number)) for number in range(PARTITIONS) for text in texts]
        self._at.client.call("transact", transactor=self._name, topic=self._topic, records=records, offset=offset, end=end)


def committed(at: ClientScenario, topic: str, partition: int, count: int) -> list[str]:
    values = at.client.call("read_committed", topic=topic, partition=partition, count=count)
    return [base64.b64decode(text).decode() for text in values]


def commits_and_aborts(at: ClientScenario) -> None:
    """Check that a read_committed consumer sees only the two committed ones of four transactions, in both partitions."""
    topic = at.topic(PARTITIONS, retention_ms="-1")
    producer = Transactor(at, "p", topic, at.name("id"))
    for number in range(4):
        producer.transact([f"{number}a", f"{number}b"], "abort" if number % 2 else "commit")
    for partition in range(PARTITIONS):
        assert committed(at, topic, partition, 4) == ["0a", "0b", "2a", "2b"]
    assert at.reference().ends(topic, 0)[1] >= 8


def offsets(at: ClientScenario) -> None:
    """Check that a group offset sent in a transaction takes effect only if the transaction commits."""
    topic, group = at.topic(PARTITIONS, retention_ms="-1"), at.name("g")
    producer = Transactor(at, "p", topic, at.name("id"))
    producer.transact(["a"], "commit", (group, topic, 0, 7))
    wait_until(lambda: at.committed_offsets(group, topic).get(0, (-1, ""))[0] == 7, "the offset is committed", timeout_s=WAIT_S)
    producer.transact(["b"], "abort", (group, topic, 0, 9))
    producer.transact(["c"], "commit", (group, topic, 1, 5))
    wait_until(
        lambda: at.committed_offsets(group, topic).get(1, (-1, ""))[0] == 5, "the last offset is committed", timeout_s=WAIT_S
    )
    assert at.committed_offsets(group, topic)[0][0] == 7, "an aborted transaction has moved the group"
    assert committed(at, topic, 0, 2) == ["a", "c"]


def fenced(at: ClientScenario) -> None:
    """Check that a second producer with the same transactional id aborts the first one's transaction, and fences it."""
    topic, name = at.topic(PARTITIONS, retention_ms="-1"), at.name("id")
    first = Transactor(at, "first", topic, name)
    first.transact(["first"], None)
    second = Transactor(at, "second", topic, name)
    second.transact(["second"], "commit")
    try:
        first.transact([], "commit")
    except Refused as error:
        assert error.code in FENCED, f"code {error.code} where Kafka says {FENCED}: {error}"
    else:
        raise AssertionError("the first instance could commit after the second had begun")
    second.transact(["third"], "commit")
    assert committed(at, topic, 0, 2) == ["second", "third"]


SCENARIOS = [
    Scenario("transactions", "committed and aborted", commits_and_aborts),
    Scenario("transactions", "offsets of a group in a transaction", offsets),
    Scenario("transactions", "the second instance shuts out the first", fenced),
]
