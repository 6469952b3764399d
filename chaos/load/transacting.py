"""The interface of the load's transactional producers, and its implementation with librdkafka.

`fail` is a transaction whose commit was certainly never asked for: one that the application aborted or left; one of which a
record failed, since librdkafka then refuses to commit without asking the coordinator (`rd_kafka_txn_op_commit_transaction`);
and one whose producer had been shut out before it was to commit. Any other commit that was not answered
well is `unknown`: the answer to it may have been lost, and a later one ("fenced") tells nothing of it.
"""

import contextlib
import functools
from collections.abc import Callable
from typing import Any, Protocol

import confluent_kafka
from confluent_kafka import KafkaException, TopicPartition

from quorumlog.checker.history import Outcome
from quorumlog.host.waiting import attempts

from .producing import REFUSED, Answer, OnAnswer
from .settings import Bootstrap, connection_settings

CALL_S = 3.0  # of one call to the client, which may be asked again
# Longer than a node stands still. librdkafka speaks version 1 of transactions, in which nothing tells an EndTxn that was given up
# and comes late from that of the next transaction (KIP-890): whoever gives one up soon may see its own transaction torn.
REQUEST_S = 15.0
BEGIN_S = 40.0
END_S = 40.0
# librdkafka 2.16 may not send the offsets for long. Metadata does not list a node that is down, so the client closes the node's
# connection for good; but its cache of groups' coordinators still names that connection, and the request waits for it (its issue
# 5511). The client looks for the coordinator again only when its connection to some other node breaks or is made, and ignores the
# timeout of the call (issue 5456). A new client does better.
OFFSETS_S = 10.0
# confluent-kafka raises a fatal error out of whichever call serves callbacks; a delivery callback that runs behind it makes that
# a SystemError.
FATAL = (KafkaException, SystemError)

Offsets = list[tuple[str, int, int]]  # topic, partition, offset


class Unusable(Exception):
    """The client could not begin: another instance may do better."""


class Transactions(Protocol):
    """One instance of a transactional id; used by one thread. Its making shuts out whoever had the id before, or raises
    Unusable."""

    def begin(self) -> None:
        """Begin a transaction. Raises Unusable."""
        ...

    def send(self, partition: int, value: bytes, answered: OnAnswer) -> None:
        """`answered` is called within this call or a later one, or never."""
        ...

    def flush(self) -> None:
        """Let the brokers have what was sent, as far as they take it."""
        ...

    def commit(self) -> Outcome: ...

    def abort(self) -> bool:
        """Abort the transaction, and return whether the client can continue."""
        ...

    def leave(self) -> None:
        """End the client as a crash would: an open transaction stays open."""
        ...


class ConfluentTransactions:
    """A transactional producer of librdkafka. `IsolatedTransactions` runs it, and ends it together with its process."""

    def __init__(self, bootstrap: Bootstrap, topic: str, transactional_id: str, *, timeout_s: float) -> None:
        self._topic = topic
        self._failed = False
        self._producer = confluent_kafka.Producer(settings_of(bootstrap, transactional_id, timeout_s))
        try:
            self._again(self._producer.init_transactions, BEGIN_S)
        except KafkaException as error:
            raise Unusable(f"{transactional_id}: {error}") from error

    def begin(self) -> None:
        self._failed = False
        try:
            self._producer.begin_transaction()
        except KafkaException as error:
            raise Unusable(str(error)) from error

    def send(self, partition: int, value: bytes, answered: OnAnswer) -> None:
        def on_delivery(error: Any, message: Any) -> None:
            self._failed |= error is not None
            answered(REFUSED if error is not None else Answer(Outcome.OK, partition, message.offset()))

        try:
            self._producer.produce(self._topic, value, partition=partition, on_delivery=on_delivery)
            self._producer.poll(0)
        except (*FATAL, BufferError):
            self._failed = True
            answered(REFUSED)

    def flush(self) -> None:
        with contextlib.suppress(*FATAL):
            self._producer.flush(CALL_S)

    def commit_offsets(self, offsets: Offsets, group: bytes) -> bool:
        """Whether they are part of the transaction, so that it may commit. Raises Unusable if the client cannot even abort."""
        places = [TopicPartition(*offset) for offset in offsets]
        try:
            self._again(functools.partial(self._producer.send_offsets_to_transaction, places, group), OFFSETS_S)
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise Unusable(str(error)) from error
            return False
        return True

    def commit(self) -> Outcome:
        if self._failed:  # perhaps the client has never taken it, and would commit the rest
            return Outcome.FAIL
        try:
            self._again(self._producer.commit_transaction, END_S)
        except FATAL:
            return Outcome.FAIL if self._failed else Outcome.UNKNOWN
        return Outcome.OK

    def abort(self) -> bool:
        try:
            self._again(self._producer.abort_transaction, END_S)
        except FATAL:
            return False
        return True

    def _again(self, call: Callable[[float], object], within_s: float) -> None:
        """Repeat a call after retriable errors, for at most `within_s`."""
        for _ in attempts(within_s, pause_s=0.05):
            try:
                call(CALL_S)
            except KafkaException as error:
                if not error.args[0].retriable():
                    raise
                last_error = error
            else:
                return
        raise last_error


def settings_of(bootstrap: Bootstrap, transactional_id: str, timeout_s: float) -> dict[str, Any]:
    return {
        **connection_settings(bootstrap),
        "transactional.id": transactional_id,
        "transaction.timeout.ms": int(timeout_s * 1000),
        "linger.ms": 2,
        "socket.timeout.ms": int(REQUEST_S * 1000),
        "reconnect.backoff.max.ms": 1000,
        "topic.metadata.refresh.interval.ms": 5000,
        "log_level": 0,
        "log.queue": True,  # who is shut out says so at the highest level; nobody asks this queue
    }
