"""Reads all records of the demo and compares them with the list of records that were sent."""

import zlib
from collections.abc import Callable
from dataclasses import dataclass, field

from quorumlog.admin import Admin
from quorumlog.admin.records.positions import spans
from quorumlog.admin.records.reading import Reader

from .orders import event_number
from .stream import Ledger

SEEN_MAX = 255


@dataclass(slots=True)
class Verdict:
    """The number of records with each fault. All numbers but `read` must be 0."""

    read: int = 0
    lost: int = 0
    twice: int = 0
    out_of_order: int = 0
    altered: int = 0

    @property
    def is_good(self) -> bool:
        return not (self.lost or self.twice or self.out_of_order or self.altered)


@dataclass(slots=True)
class Judge:
    """Takes the records partition by partition in their order and compares them with the ledger."""

    ledger: Ledger
    verdict: Verdict = field(default_factory=Verdict)
    _seen: bytearray = field(default_factory=bytearray)
    _latest: dict[bytes, int] = field(default_factory=dict)

    def on_record(self, key: bytes, value: bytes) -> None:
        self.verdict.read += 1
        number = self._known_number(value)
        if number is None:
            self.verdict.altered += 1
        elif self._times_seen(number) > 1:
            self.verdict.twice += 1
        elif number < self._latest.get(key, -1):
            self.verdict.out_of_order += 1
        else:
            self._latest[key] = number

    def finish(self) -> Verdict:
        """The result when all records were read: each acknowledged record must be among them."""
        seen = self._seen.ljust(len(self.ledger), b"\0")
        acknowledged = self.ledger.is_acknowledged
        self.verdict.lost = sum(1 for number, is_due in enumerate(acknowledged) if is_due and not seen[number])
        return self.verdict

    def _known_number(self, value: bytes) -> int | None:
        """The order's number, or None if these are not the bytes that were sent under it."""
        try:
            number = event_number(value)
        except ValueError:
            return None
        is_known = 0 <= number < len(self.ledger) and self.ledger.checksums[number] == zlib.crc32(value)
        return number if is_known else None

    def _times_seen(self, number: int) -> int:
        if len(self._seen) < len(self.ledger):
            self._seen = bytearray(len(self.ledger))
        self._seen[number] = min(self._seen[number] + 1, SEEN_MAX)
        return self._seen[number]


def read_back(bootstrap_servers: str, topic: str, ledger: Ledger, on_wait: Callable[[], None] = lambda: None) -> Verdict:
    """Read the topic from its beginning to its end and judge it. Raises AdminError, and what `on_wait` raises."""
    judge = Judge(ledger)
    with Admin(bootstrap_servers) as admin, Reader(admin.servers, {"check.crcs": True}) as reader:
        for message in reader.read(spans(admin, admin.topics.describe(topic).places())):
            on_wait()
            judge.on_record(message.key() or b"", message.value() or b"")
    return judge.finish()
