"""The clients of the `everything` workload, before and after the move to the second cluster."""

import math
import random
import time
from collections import Counter
from collections.abc import Sequence
from functools import partial

from quorumlog.chaos.load.ledger import Marks, Waits
from quorumlog.checker.history import Outcome
from tests.chaos.round import FINISH_S
from tests.chaos.workloads import Counts, WorkloadError

from . import topics
from .crew import ClientThreads
from .ledger import Ledger
from .plan import Feature, Topic
from .readers import read_log, run_member
from .writer import DELAY_MS_MAX, EventWriter

GROUPS = (Feature.CONSUMER_GROUPS, Feature.SHARE_GROUPS)
DRILL_S = 60.0  # timers wait for so long after the faults


class EverythingWorkload:
    """The producers, consumers and checks of the `everything` workload; a `Round` uses it in place of `Running`.

    It records no response times, because clients with default settings have long backoffs.
    """

    def __init__(self, drawn: Sequence[Topic]) -> None:
        self.ledgers = [Ledger(topic, groups={kind: [] for kind in GROUPS if kind in topic}) for topic in drawn]
        self.writers: list[EventWriter] = []
        self.started = time.monotonic()
        self.acks, self.reads, self.waits = Marks(), Marks(), Waits()

    def begin(self, bootstrap: str, *, seed: int, seconds: float) -> None:
        self._first = bootstrap
        late_ms = _ms_after(seconds + 2 * DRILL_S)
        self.writers = [_set_up(bootstrap, ledger, seed=seed, late_ms=late_ms) for ledger in self.ledgers]
        self._writing = ClientThreads({f"the producer of {writer.topic.name}": writer.run for writer in self.writers})
        self._members = self._join_groups(bootstrap)

    def finish(self, timeout_s: float) -> None:
        """Stop the first cluster's clients, check their records, and write more records and timers for the drill to move.

        Raises WorkloadError if a check fails.
        """
        self._writing.stop(timeout_s)
        if wrong := self._finish_groups(due_by_ms=_ms_after(0)) + self._check_logs(self._first, due_by_ms=0):
            raise WorkloadError(f"before the drill: {'; '.join(wrong)}")
        late_ms = _ms_after(DRILL_S)
        for writer in self.writers:
            writer.late_ms = late_ms
            writer.resend_all()
            writer.write_some()

    def resume(self, bootstrap: str) -> list[str]:
        """Continue the workload in the second cluster until all timers are due, and return the anomalies found."""
        # Check first, because a resent event would hide the loss of the original.
        wrong = [f"on arrival: {sentence}" for sentence in self._check_logs(bootstrap, due_by_ms=0)]
        self._members = self._join_groups(bootstrap)
        for writer in self.writers:
            _write_again(bootstrap, writer)
        last_ms = max(self.waiting_timers(), default=_ms_after(0)) + DELAY_MS_MAX  # a second delivery needs time to appear
        time.sleep(max(0.0, last_ms / 1000 - time.time()))
        return wrong + self._finish_groups(due_by_ms=math.inf) + self._check_logs(bootstrap, due_by_ms=math.inf)

    def waiting_timers(self) -> list[int]:
        """Return the due times, in milliseconds, of the acknowledged timers that are not due yet."""
        now_ms = _ms_after(0)
        return [event.due_ms for ledger in self.ledgers for event in ledger.acknowledged if (event.due_ms or 0) > now_ms]

    @property
    def counts(self) -> Counts:
        sent = Counter(outcome for ledger in self.ledgers for outcome in list(ledger.sent.values()))
        read = sum(len(seen) for ledger in self.ledgers for seen in ledger.groups.values())
        return Counts(sent.total(), sent[Outcome.OK], sent[Outcome.FAIL], sent[Outcome.UNKNOWN], read)

    def _join_groups(self, bootstrap: str) -> ClientThreads:
        groups = [(ledger, kind) for ledger in self.ledgers for kind in ledger.groups]
        return ClientThreads(
            {topics.group_of(one.topic, kind): partial(run_member, bootstrap, one, kind) for one, kind in groups}
        )

    def _finish_groups(self, *, due_by_ms: float) -> list[str]:
        deadline = time.monotonic() + FINISH_S
        while self._check_groups(due_by_ms) and time.monotonic() < deadline:
            time.sleep(1)
        self._members.stop(FINISH_S)
        return self._check_groups(due_by_ms)

    def _check_groups(self, due_by_ms: float) -> list[str]:
        return [wrong for ledger in self.ledgers for wrong in ledger.check_groups(due_by_ms=due_by_ms)]

    def _check_logs(self, bootstrap: str, *, due_by_ms: float) -> list[str]:
        return [
            wrong for ledger in self.ledgers for wrong in ledger.check(read_log(bootstrap, ledger.topic), due_by_ms=due_by_ms)
        ]


def _set_up(bootstrap: str, ledger: Ledger, *, seed: int, late_ms: int) -> EventWriter:
    topic = ledger.topic
    writer = EventWriter(
        ledger, random.Random(f"{seed} {topic.name}"), schema_id=topics.create(bootstrap, topic), late_ms=late_ms
    )
    writer.connect(bootstrap)
    if Feature.GROWTH in topic:
        writer.write_some()  # the next batch has the same keys
        topics.grow(bootstrap, topic)
        writer.first_id_after_growth = len(ledger.sent)
        writer.connect(bootstrap)
    return writer


def _write_again(bootstrap: str, writer: EventWriter) -> None:
    writer.connect(bootstrap)
    writer.write_some()
    writer.resend_all()
    if Feature.VALIDATION in writer.topic:
        writer.send_invalid()


def _ms_after(seconds: float) -> int:
    return int((time.time() + seconds) * 1000)
