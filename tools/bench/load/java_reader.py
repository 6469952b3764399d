"""Kafka's Java consumer, with its default settings, as a further reader of the records of `SteadyClients`."""

import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from tests.clients.access import Access
from tests.clients.catalogue import CLIENTS
from tests.clients.driver import Client, Member
from tools.bench.load.steady import STAMP

POLL_S = 0.05


class JavaReader:
    """The records that the consumer has read, and when."""

    def __init__(self, member: Member) -> None:
        self._member = member

    def wait_read(self, partitions: Iterable[int], since: float, timeout_s: float) -> float:
        """Return the seconds from `since` until a record of each partition was read that was produced later."""
        waiting = set(partitions)
        deadline = time.monotonic() + timeout_s
        seen = 0
        while time.monotonic() < deadline and not self._member.errors:
            for _, message in self._member.records[seen:]:
                if message.value is not None and STAMP.unpack(message.value)[0] > since:
                    waiting.discard(message.partition)
                if not waiting:
                    return self._member.received_at[seen] - since
                seen += 1
            time.sleep(POLL_S)
        raise TimeoutError(f"the Java consumer has read nothing new of partitions {sorted(waiting)}: {self._member.errors}")


@contextmanager
def java_reader(bootstrap: str, topic: str, partitions: int) -> Iterator[JavaReader]:
    """Read all partitions within the block, without a group. Raises LackingError if there is no Java."""
    command = CLIENTS["java"](Access(bootstrap))
    with tempfile.TemporaryDirectory() as logs, closing(Client("java", command, Path(logs) / "java.log")) as client:
        member = client.tail("reader", topic, bootstrap, partitions=partitions, committed=False)
        yield JavaReader(member)
