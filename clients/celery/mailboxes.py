"""Temporary queues in the memory of their process. Each exchange has a topic, from which a thread fills the mailboxes."""

import logging
import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from quorumlog.admin import AdminError
from quorumlog.admin.fetching import PartitionPoller
from quorumlog.admin.sharing.locked import Record

from .envelope import Envelope, envelope_of
from .routing import Binding

logger = logging.getLogger(__name__)

MESSAGES_MAX = 100_000  # of one mailbox; then the oldest are dropped
MAILBOXES_MAX = 10_000  # then the oldest one without a consumer is deleted
WAIT_S = 2.0
RETRY_S = 0.5


@dataclass(slots=True)
class Mailbox:
    bindings: set[Binding] = field(default_factory=set)
    messages: deque[Envelope] = field(default_factory=lambda: deque(maxlen=MESSAGES_MAX))
    wake_consumer: Callable[[], None] | None = None


class Mailboxes:
    """The mailboxes of one process. A reply queue is often declared on one connection, and read on another.

    `open_poller` returns a reader at the end of an exchange's topic.
    """

    def __init__(self, open_poller: Callable[[str], PartitionPoller]) -> None:
        self._open_poller = open_poller
        self._mailboxes: dict[str, Mailbox] = {}  # by queue; the last one was declared last
        self._followed_exchanges: set[str] = set()
        self._lock = threading.Lock()

    def find(self, queue: str) -> Mailbox | None:
        return self._mailboxes.get(queue)

    def bind(self, binding: Binding) -> None:
        """Create the mailbox if it is new. It gets all matching messages that are sent from now on. Raises AdminError."""
        with self._lock:
            if binding.exchange not in self._followed_exchanges:
                poller = self._open_poller(binding.exchange)
                self._followed_exchanges.add(binding.exchange)
                threading.Thread(target=self._follow, args=(binding.exchange, poller), name="mailboxes", daemon=True).start()
            mailbox = self._mailboxes.pop(binding.queue, None) or Mailbox()
            mailbox.bindings.add(binding)
            self._mailboxes[binding.queue] = mailbox
            if len(self._mailboxes) > MAILBOXES_MAX:
                del self._mailboxes[next(queue for queue, other in self._mailboxes.items() if other.wake_consumer is None)]

    def unbind(self, binding: Binding) -> None:
        with self._lock:
            if (mailbox := self._mailboxes.get(binding.queue)) is not None:
                mailbox.bindings.discard(binding)

    def delete(self, queue: str) -> None:
        with self._lock:
            self._mailboxes.pop(queue, None)

    def _follow(self, exchange: str, poller: PartitionPoller) -> None:
        """Pass the messages of an exchange to its mailboxes, as long as it has any."""
        is_failing = False
        while True:
            records = []
            try:
                records = poller.read(WAIT_S)
                is_failing = False
            except AdminError as error:
                if not is_failing:
                    logger.warning("the messages of exchange %r cannot be read: %s; retrying", exchange, error)
                is_failing = True
                time.sleep(RETRY_S)
            with self._lock:
                bindings = [
                    bound for mailbox in self._mailboxes.values() for bound in mailbox.bindings if bound.exchange == exchange
                ]
                if not bindings:
                    self._followed_exchanges.remove(exchange)
                    return
                for record in records:
                    self._deliver(record, bindings)

    def _deliver(self, record: Record, bindings: list[Binding]) -> None:
        if (envelope := envelope_of(record)) is None:
            return
        for queue in {binding.queue for binding in bindings if binding.matches(envelope.routing_key)}:
            mailbox = self._mailboxes[queue]
            mailbox.messages.append(envelope)
            if (wake := mailbox.wake_consumer) is not None:
                wake()
