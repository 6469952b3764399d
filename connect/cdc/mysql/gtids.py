"""Global transaction ids (GTIDs): which transactions a server has committed, under names that are the same on its replicas.

The address of a set is the number of its transactions, so it grows with each commit in the binary log.

MySQL     3e11fa47-71ca-11e1-9e33-c80aa9429562:1-5:8    for each server, ranges of numbers
MariaDB   0-1-17                                        for each domain, the server and the number of the last transaction
"""

from struct import pack
from uuid import UUID

from quorumlog.connect.cdc.errors import CaptureError, LostChangesError


class MariaGtids:
    """A MariaDB GTID position: the last transaction of each replication domain."""

    def __init__(self, text: str) -> None:
        self._last: dict[int, tuple[int, int]] = {}
        for gtid in text.replace(",", " ").split():
            self.add(gtid)

    def add(self, gtid: str) -> None:
        domain, server, number = map(int, gtid.split("-"))
        if domain in self._last and number <= self._last[domain][1]:
            raise LostChangesError(f"the binary log has GTID {gtid} after {self}; gtid_strict_mode=ON prevents that")
        self._last[domain] = server, number

    @property
    def lsn(self) -> int:
        """The address of this position: the sum of the domains' sequence numbers."""
        return sum(number for _, number in self._last.values())

    def is_within(self, text: str) -> bool:
        """Return whether the GTID position in `text` includes all of these transactions."""
        other_last = MariaGtids(text)._last
        return all(domain in other_last and number <= other_last[domain][1] for domain, (_, number) in self._last.items())

    def last_ids(self) -> list[str]:
        """Return the GTID of each domain's last transaction."""
        return str(self).replace(",", " ").split()

    def last_of(self, domain: int) -> tuple[int, int]:
        """Return the server and the sequence number of the domain's last transaction, or zeros if it has none."""
        return self._last.get(domain, (0, 0))

    def of_server(self, server_id: str) -> MariaGtids:
        """Return the domains whose last transaction began on this server."""
        return MariaGtids(",".join(gtid for gtid in self.last_ids() if gtid.split("-")[1] == server_id))

    def before(self, gtid: str) -> MariaGtids:
        """Return the position from which the log begins with this transaction, if the previous one is of the same server."""
        domain, server, number = map(int, gtid.split("-"))
        others = [other for other in self.last_ids() if not other.startswith(f"{domain}-")]
        return MariaGtids(",".join([*others, f"{domain}-{server}-{number - 1}"] if number > 1 else others))

    def __str__(self) -> str:
        return ",".join(f"{domain}-{server}-{number}" for domain, (server, number) in self._last.items())


class MySqlGtids:
    """A MySQL GTID set: the ranges of transaction numbers for each server."""

    def __init__(self, text: str) -> None:
        self._ranges: dict[str, list[range]] = {}
        for gtids in text.replace(",", " ").split():
            self.add(gtids)

    def add(self, gtids: str) -> None:
        """Add the GTIDs of one server, such as `UUID:1-5:8`. Raises CaptureError if they have a tag."""
        server, *texts = gtids.split(":")
        if not all(text[0].isdigit() for text in texts):
            raise CaptureError(f"the GTIDs {gtids} have a tag; only GTIDs without tags are supported")
        added = [range(int(text.partition("-")[0]), int(text.rpartition("-")[2]) + 1) for text in texts]
        self._ranges[server] = _merged(self._ranges.get(server, []) + added)

    @property
    def lsn(self) -> int:
        """The address of this set: the number of its transactions."""
        return sum(len(numbers) for ranges in self._ranges.values() for numbers in ranges)

    def is_within(self, text: str) -> bool:
        """Return whether the GTID set in `text` includes all of these transactions."""
        return MySqlGtids(f"{text},{self}").lsn == MySqlGtids(text).lsn

    def last_ids(self) -> list[str]:
        """Return the GTID of each server's last transaction."""
        return [f"{server}:{ranges[-1][-1]}" for server, ranges in self._ranges.items()]

    def of_server(self, server_uuid: str) -> MySqlGtids:
        """Return the transactions that began on this server."""
        return MySqlGtids(",".join(gtids for gtids in str(self).split(",") if gtids.startswith(server_uuid)))

    def before(self, gtid: str) -> MySqlGtids:
        """Return the set without this transaction, so that the log begins with it."""
        server, _, text = gtid.partition(":")
        number = int(text)
        others = MySqlGtids(str(self))
        for numbers in others._ranges.pop(server, []):
            for part in (range(numbers.start, min(numbers.stop, number)), range(max(numbers.start, number + 1), numbers.stop)):
                if part:
                    others.add(f"{server}:{part[0]}-{part[-1]}")
        return others

    def __str__(self) -> str:
        return ",".join(
            server + "".join(f":{numbers[0]}-{numbers[-1]}" for numbers in ranges) for server, ranges in self._ranges.items()
        )

    def __bytes__(self) -> bytes:
        """Encode the set for COM_BINLOG_DUMP_GTID."""
        parts = [pack("<Q", len(self._ranges))]
        for server, ranges in self._ranges.items():
            parts += [
                UUID(server).bytes,
                pack("<Q", len(ranges)),
                *(pack("<QQ", numbers.start, numbers.stop) for numbers in ranges),
            ]
        return b"".join(parts)


Gtids = MariaGtids | MySqlGtids


def _merged(ranges: list[range]) -> list[range]:
    merged: list[range] = []
    for numbers in sorted(ranges, key=lambda numbers: numbers.start):
        if merged and numbers.start <= merged[-1].stop:
            merged[-1] = range(merged[-1].start, max(merged[-1].stop, numbers.stop))
        else:
            merged.append(numbers)
    return merged
