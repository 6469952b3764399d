"""A member of a share group that accepts, releases and rejects records, and writes all of it to a history."""

import contextlib
import random
import threading
import time
import zlib
from collections import defaultdict
from collections.abc import Callable
from functools import partial

from quorumlog.chaos.load.transacting import Unusable
from quorumlog.checker.history import Operation, Outcome, Queued

from .share_clients import IsolatedShareClient, ShareClient, Subscription

RESTART_PAUSE_S = 0.3
POISON_ONE_IN = 1_000
VERDICTS = {"accept": 0.975, "release": 0.02, "reject": 0.005}


class QueueMember(threading.Thread):
    """A thread that consumes as a share group member until `finish`, and records its operations in a history.

    After about `life_s` it replaces its client, possibly leaving records unacknowledged.
    """

    def __init__(
        self,
        subscription: Subscription,
        write: Callable[[Operation], None],
        now: Callable[[], float],
        *,
        process: int,
        rng: random.Random,
        life_s: float = float("inf"),
        may_be_killed: bool = False,
        has_defaults: bool = False,
    ) -> None:
        super().__init__(name=f"member {process} of {subscription.group}", daemon=True)
        self.failure: BaseException | None = None
        self._subscription, self._write, self._now = subscription, write, now
        self._process, self._rng, self._life_s, self._may_be_killed = process, rng, life_s, may_be_killed
        self._has_defaults = has_defaults
        self._stopping = threading.Event()

    def finish(self) -> None:
        self._stopping.set()

    def run(self) -> None:
        try:
            while not self._stopping.is_set():
                self._live()
                self._stopping.wait(RESTART_PAUSE_S)
        except BaseException as error:
            self.failure = error

    def _live(self) -> None:
        connect = partial(ShareClient, self._subscription, self._settings())
        consumer = connect() if self._may_be_killed else IsolatedShareClient(connect)  # a kill must hit the client itself
        ends = time.monotonic() + self._life_s * self._rng.uniform(0.5, 1.5)
        try:
            with contextlib.suppress(Unusable):  # the next client goes on
                while not self._stopping.is_set():
                    delivered = self._poll(consumer)
                    if time.monotonic() > ends:
                        break
                    if delivered:
                        self._acknowledge(consumer, delivered)
        finally:
            consumer.close()

    def _settings(self) -> dict[str, object]:
        settings = {"bootstrap.servers": self._subscription.bootstrap, "group.id": self._subscription.group, "log_level": 0}
        settings |= {"share.acknowledgement.mode": "explicit"}  # otherwise it could only accept
        if self._has_defaults:
            return settings
        settings |= {"fetch.wait.max.ms": 200, "socket.timeout.ms": 3_000}
        return settings | {"reconnect.backoff.max.ms": 1_000, "topic.metadata.refresh.interval.ms": 5_000}

    def _poll(self, consumer: ShareClient | IsolatedShareClient) -> list[Queued]:
        invoked = self._now()
        delivered = consumer.poll()
        if delivered:
            self._note("deliver", invoked, self._now(), Outcome.OK, delivered)
        return delivered

    def _acknowledge(self, consumer: ShareClient | IsolatedShareClient, delivered: list[Queued]) -> None:
        invoked = self._now()
        chosen: dict[tuple[str, str], list[Queued]] = defaultdict(list)
        verdicts = [self._verdict(record) for record in delivered]
        for verdict, record in zip(verdicts, delivered, strict=True):
            chosen[verdict, record.key].append(record)
        if self._may_be_killed:
            sent = [record for (verdict, _), records in chosen.items() if verdict == "accept" for record in records]
            self._note("accept", invoked, None, Outcome.UNKNOWN, sent)
        outcomes: dict[str, Outcome] = {}
        try:
            outcomes = consumer.acknowledge(verdicts)
        finally:
            for (verdict, key), records in chosen.items():
                self._note(verdict, invoked, self._now(), outcomes.get(key, Outcome.UNKNOWN), records)

    def _verdict(self, record: Queued) -> str:
        if zlib.crc32(record.value.encode()) % POISON_ONE_IN == 0:
            return "release"  # by every member, until the limit of deliveries
        return self._rng.choices(list(VERDICTS), list(VERDICTS.values()))[0]

    def _note(self, kind: str, invoked: float, completed: float | None, outcome: Outcome, records: list[Queued]) -> None:
        group = self._subscription.group
        self._write(Operation(self._process, kind, invoked, completed, outcome, group=group, records=tuple(records)))
