"""Checks that a group's committed offset of a partition behaves as a linearizable register.

Each commit has a unique token in its metadata, so a response shows which commit it read. A commit whose response was lost may
take effect at any later time, or never. The check then reduces to comparing time intervals (Gibbons and Korach, "Testing Shared
Memories").
"""

from dataclasses import dataclass, field
from itertools import pairwise

NEVER = float("inf")


@dataclass(slots=True, eq=False)
class Write:
    """An offset commit and its timing. `completed` is NEVER until a response shows that the commit is stored."""

    token: str
    offset: int
    invoked: float
    completed: float = NEVER
    is_refused: bool = False

    def __str__(self) -> str:
        end = "never acknowledged" if self.completed == NEVER else f"known to be there at {self.completed:.3f} s"
        return f"offset {self.offset} ({self.token}, sent at {self.invoked:.3f} s, {end})"


@dataclass(slots=True)
class Zone:
    """The interval in which a commit was observed: written before `first_end`, and still current at `last_start`."""

    write: Write
    first_end: float
    last_start: float

    @property
    def is_forward(self) -> bool:
        return self.first_end < self.last_start


@dataclass(slots=True)
class Register:
    """The commits and reads of one group's offset in one partition. Its checks return an error text, or None."""

    writes: dict[str, Write] = field(default_factory=dict)
    zones: dict[str, Zone] = field(default_factory=dict)  # of values that were seen, by token
    last_acknowledged: Write | None = None  # the one that was sent last

    def __post_init__(self) -> None:
        nothing = Write("", -1, -NEVER, -NEVER)
        self.writes[""] = nothing
        self.zones[""] = Zone(nothing, -NEVER, -NEVER)

    def write(self, token: str, offset: int, invoked: float) -> None:
        self.writes[token] = Write(token, offset, invoked)

    def acknowledge(self, token: str, now: float) -> None:
        write = self.writes[token]
        write.completed = min(write.completed, now)
        self._see(write, now, write.invoked)
        if self.last_acknowledged is None or self.last_acknowledged.invoked < write.invoked:
            self.last_acknowledged = write

    def refuse(self, token: str) -> None:
        """Record that the commit with `token` was rejected, so that no read may return it."""
        self.writes[token].is_refused = True

    def read(self, token: str, offset: int, invoked: float, now: float) -> str | None:
        """Record a fetched offset, and return an error text if it is stale or was never committed.

        The token is empty if the group has no commit.
        """
        write = self.writes.get(token)
        if write is None or write.is_refused or write.invoked > now:
            return f"answered is offset {offset} with {token!r}, which nobody has stored"
        if write.offset != offset:
            return f"answered is offset {offset} with {token!r}, of which {write} is known"
        self._see(write, now, invoked)
        last = self.last_acknowledged
        if last is not None and write is not last and write.completed < last.invoked and last.completed < invoked:
            return f"asked at {invoked:.3f} s, the answer is {write}; a later commit is {last}"
        return None

    def _see(self, write: Write, end: float, start: float) -> None:
        write.completed = min(write.completed, end)
        zone = self.zones.get(write.token)
        if zone is None:
            self.zones[write.token] = Zone(write, end, start)
        else:
            zone.first_end, zone.last_start = min(zone.first_end, end), max(zone.last_start, start)

    def check_linearizable(self) -> str | None:
        """Return an error text if the recorded commits and reads are not linearizable, or else None."""
        zones = sorted(self.zones.values(), key=lambda zone: min(zone.first_end, zone.last_start))
        forward = [zone for zone in zones if zone.is_forward]
        for forward_zone, other in pairwise(forward):
            if other.first_end < forward_zone.last_start:
                return f"{_seen(forward_zone)} and {_seen(other)}: one came after the other, and both were there at once"
        for zone in zones:
            around = next((forward_zone for forward_zone in forward if _covers(forward_zone, zone)), None)
            if around is not None:
                return f"{zone.write} was written while {_seen(around)} was there all the time"
        return None


def _covers(around: Zone, zone: Zone) -> bool:
    return not zone.is_forward and around.first_end < zone.last_start and zone.first_end < around.last_start


def _seen(zone: Zone) -> str:
    return f"{zone.write}, seen from {zone.first_end:.3f} to {zone.last_start:.3f} s"
