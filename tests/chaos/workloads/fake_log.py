"""A log in memory and a consumer of it, for the tests of the workloads."""

import time
from collections.abc import Mapping

from quorumlog.chaos.load.consuming import Read
from quorumlog.chaos.load.values import seal


class FakeLog:
    """An in-memory topic with two partitions, from which fake consumers read."""

    def __init__(self) -> None:
        self.records: dict[int, list[bytes]] = {0: [], 1: []}
        self.ends_told: dict[int, int] | None = None
        self.connections = 0
        self.failing = 0
        """The number of upcoming polls that will raise an error."""

    def grow(self, count: int) -> None:
        for partition, values in self.records.items():
            values += [seal(f"p{partition}-{len(values) + number}", None, b"body") for number in range(count)]

    def lose_one(self) -> None:
        self.records[0].pop()

    def connect(self) -> FakeConsumer:
        self.connections += 1
        return FakeConsumer(self)


class FakeConsumer:
    def __init__(self, log: FakeLog) -> None:
        self._log = log
        self._positions: dict[int, int] = {}

    def assign(self, offsets: Mapping[int, int]) -> None:
        self._positions = dict(offsets)

    def poll(self, timeout_s: float) -> dict[int, list[Read]]:
        time.sleep(0.001)
        if self._log.failing > 0:
            self._log.failing -= 1
            raise ConnectionError("nobody is there")
        records: dict[int, list[Read]] = {}
        for partition, position in self._positions.items():
            values = self._log.records[partition][position : position + 7]
            if values:
                records[partition] = [(position + index, None, value) for index, value in enumerate(values)]
                self._positions[partition] += len(values)
        return records

    def ends(self, partitions: list[int], timeout_s: float) -> dict[int, int]:
        reported_ends = self._log.ends_told
        return (
            {partition: len(self._log.records[partition]) for partition in partitions} if reported_ends is None else reported_ends
        )

    def close(self) -> None:
        pass
