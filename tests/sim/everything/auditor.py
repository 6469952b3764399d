"""A read-committed consumer that reads every partition from its start, and reports each record to the ledger."""

import asyncio
from collections.abc import Iterator

from tests.sim.clients.byte_reader import _ask
from tests.sim.clients.client import Client
from tests.sim.clients.connection import FETCH, LIST_OFFSETS
from tests.sim.clients.fetched import read_fetched
from tests.sim.clients.reader import EARLIEST
from tests.sim.everything.ledger import Ledger, NamedPartition
from tests.sim.invariants.sight import Violation

PAUSE_S = 0.25


class Auditor:
    """A consumer that reports the committed records of the given partitions to the ledger until its client closes."""

    def __init__(self, client: Client, ledger: Ledger, places: list[NamedPartition]) -> None:
        self.client, self._ledger = client, ledger
        self._complete_at: dict[NamedPartition, float] = {}
        ledger.present.clear()
        for place in places:
            self.follow(place)

    @property
    def places(self) -> list[NamedPartition]:
        return list(self._complete_at)

    def follow(self, place: NamedPartition) -> None:
        if place not in self._complete_at:
            self._complete_at[place] = -1.0
            self.client.spawn(self._read(place), f"reads {place}")

    def unread(self, since: float) -> Iterator[Violation]:
        behind = (place for place, time in self._complete_at.items() if time < since)
        return (Violation("records-arrive", f"a consumer does not reach the end of {place}") for place in behind)

    async def _read(self, place: NamedPartition) -> None:
        offset, ledger = 0, self._ledger
        while True:
            wanted = {"fetch_offset": offset, "last_fetched_epoch": -1, "log_start_offset": -1, "partition_max_bytes": 1 << 20}
            asked_at = self.client.now()
            answer = await _ask(self.client, *place, FETCH, wanted, isolation_level=1, max_wait_ms=20)
            if answer.error_code:
                start = (await _ask(self.client, *place, LIST_OFFSETS, {"timestamp": EARLIEST})).offset
                ledger.on_start(place, start)
                offset = max(offset, start)
                continue
            aborted = [(transaction.producer_id, transaction.first_offset) for transaction in answer.aborted_transactions or ()]
            records, offset, _ = read_fetched(
                str(place),
                answer.records or b"",
                offset=offset,
                epoch=-1,
                high_watermark=answer.last_stable_offset,
                aborted=aborted,
            )
            for record in records:
                ledger.on_read(place, *record)
            ledger.read_to[place] = max(offset, ledger.read_to[place])
            ledger.on_start(place, answer.log_start_offset)
            if offset >= answer.high_watermark:
                self._complete_at[place] = asked_at
            if offset >= answer.last_stable_offset or not answer.records:
                await asyncio.sleep(PAUSE_S)
