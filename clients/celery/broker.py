"""What all connections of one process to one cluster share: declared queues and exchanges, and the routing of messages."""

import os
import time
from functools import partial

from quorumlog.admin import Admin, NotFound
from quorumlog.admin.appending import RecordAppender
from quorumlog.admin.background import BackgroundCalls
from quorumlog.admin.batching import BatchingSender
from quorumlog.admin.fetching import PartitionPoller

from .bindings import AGE_MAX_S, Bindings
from .claims import Claims
from .envelope import Envelope
from .mailboxes import Mailboxes
from .routing import MAILBOXES, is_of_remote_control, is_reply_queue
from .topics import CLIENT_ID, Destination, Topics
from .url import BrokerAddress


class Broker:
    """One application's queues and exchanges in a cluster. Several threads may use it, and each method raises AdminError."""

    def __init__(self, address: BrokerAddress) -> None:
        self.admin = Admin(address.servers, client_id=CLIENT_ID)
        appender = RecordAppender(self.admin)
        self.sender = BatchingSender(appender)
        self.calls = BackgroundCalls()
        self.topics = Topics(self.admin, address)
        self.bindings = Bindings(self.admin, appender, address.topic_of("kombu.bindings"))
        self.claims = Claims(self.admin, address.topic_of("kombu.claims"))
        self.mailboxes = Mailboxes(self._open_poller)
        self.exchange_types: dict[str, str] = {}

    def ensure(self, destination: Destination, timeout_s: float) -> str:
        """Return the topic of a queue or an exchange, which is created if it is new or was deleted."""
        subject = f"{'queue' if destination.is_queue else 'exchange'} {destination.name!r}"
        return self.calls.call(destination, partial(self.topics.ensure, destination), timeout_s=timeout_s, subject=subject)

    def _open_poller(self, exchange: str) -> PartitionPoller:
        return PartitionPoller(self.admin, self.topics.ensure(Destination(exchange, is_queue=False)), from_start=False)

    def existing_queue(self, queue: str) -> str:
        """Return the name of a task queue in the cluster. Raises NotFound."""
        name = self.topics.find_queue(queue)
        if name is None:
            raise NotFound(f"there is no queue {queue!r}")
        return name

    def delete_queue(self, queue: str) -> None:
        """Delete a task queue without workers, and its bindings."""
        self.admin.queues.delete(self.existing_queue(queue))
        self.topics.forget_queue(queue)
        for binding in self.bindings.all(age_max_s=0):
            if binding.queue == queue:
                self.bindings.remove(binding)

    def destinations_of(self, envelope: Envelope, deadline: float) -> list[Destination]:
        """Return where a message must be stored. Raises NotFound for a task that no queue would get."""
        queues = self._task_queues_for(envelope, deadline)
        is_fanout = MAILBOXES in queues or self.exchange_types.get(envelope.exchange) == "fanout"
        queues.discard(MAILBOXES)
        if envelope.is_task and not queues and not is_fanout:
            raise NotFound(
                f"no queue is bound to exchange {envelope.exchange!r} with the routing key {envelope.routing_key!r}, "
                "so the task would be lost; name a queue, or start a worker that declares one"
            )
        destinations = [Destination(queue, is_queue=True) for queue in sorted(queues)]
        may_have_listeners = bool(envelope.exchange) and not envelope.is_task
        if is_fanout or may_have_listeners or not queues:
            destinations.append(Destination(envelope.exchange, is_queue=False))
        return destinations

    def _task_queues_for(self, envelope: Envelope, deadline: float) -> set[str]:
        key = envelope.routing_key
        if not envelope.exchange:  # AMQP's default exchange: the routing key names the queue
            if not key:
                raise NotFound("the message has neither an exchange nor a routing key")
            is_for_tasks = envelope.is_task or self.topics.known(Destination(key, is_queue=True)) is not None
            return set() if is_reply_queue(key) and not is_for_tasks else {key}
        if is_of_remote_control(envelope.exchange) and not envelope.is_task:
            return set()
        queues = self._bound_queues(envelope, AGE_MAX_S, deadline)
        return self._bound_queues(envelope, 0, deadline) if envelope.is_task and not queues else queues

    def _bound_queues(self, envelope: Envelope, age_max_s: float, deadline: float) -> set[str]:
        bindings = self.bindings.cached(age_max_s)
        if bindings is None:
            read = partial(self.bindings.all, age_max_s)
            timeout_s = deadline - time.monotonic()
            bindings = self.calls.call(("bindings", age_max_s), read, timeout_s=timeout_s, subject="reading the bindings")
        return {bound.queue for bound in bindings if bound.exchange == envelope.exchange and bound.matches(envelope.routing_key)}


_brokers: dict[tuple[BrokerAddress, int], Broker] = {}


def broker_at(address: BrokerAddress) -> Broker:
    """Return this process's broker for an address. A forked process gets a new one, because it lacks the parent's threads."""
    key = address, os.getpid()
    return _brokers.get(key) or _brokers.setdefault(key, Broker(address))
