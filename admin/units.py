"""Durations and sizes as people write them. Each parser raises InvalidInput."""

import re
from collections.abc import Mapping

from .errors import InvalidInput

MILLISECONDS = {"ms": 1, "s": 1_000, "m": 60_000, "min": 60_000, "h": 3_600_000, "d": 86_400_000}
BYTES = {"": 1, "b": 1} | {
    f"{prefix}{suffix}": base ** (index + 1)
    for index, prefix in enumerate("kmgt")
    for suffix, base in (("b", 1000), ("ib", 1024))
}
TIME_WORDS = {"ms": 1, "seconds": 1_000, "minutes": 60_000, "hours": 3_600_000}  # in the names of settings
BINARY_UNITS = ("B", "KiB", "MiB", "GiB", "TiB")
QUANTITY = re.compile(r"([0-9]{1,19})(?:\.([0-9]{1,9}))?\s*([a-z]*)")
LARGEST = 2**63 - 1  # in Kafka's protocol


def duration_ms(text: str) -> int:
    """Parse a duration such as 500ms, 90s, 15m, 1.5h or 7d into milliseconds. Units are in lower case: M could mean months."""
    milliseconds = _quantity(text, MILLISECONDS)
    if milliseconds is None:
        raise InvalidInput(f"{text!r} is no duration such as 90m, 12h or 7d")
    return milliseconds


def size_bytes(text: str) -> int:
    """Parse a size such as 500000, 10MB or 1.5GiB into bytes."""
    size = _quantity(text.lower(), BYTES)
    if size is None:
        raise InvalidInput(f"{text!r} is no size such as 500000, 10MB or 4MiB")
    return size


def bytes_per_s(text: str) -> int:
    """Parse a rate such as 500000, 10MB/s or 4MiB into bytes per second. It must be at least 1."""
    rate = _quantity(text.lower().strip().removesuffix("/s"), BYTES)
    if not rate:
        raise InvalidInput(f"{text!r} is no rate such as 500000, 10MB/s or 4MiB/s; the least is 1 byte a second")
    return rate


def setting_value(name: str, text: str) -> str:
    """Convert a value such as 7d or 1GiB to the number that a setting such as retention.ms or segment.bytes takes.

    Any other text stays as it is.
    """
    words = name.split(".")
    given = text.strip()
    if name.endswith(".throttled.rate") or ("bytes" in words and "second" in words):
        number = _quantity(given.lower().removesuffix("/s"), BYTES)
    elif "bytes" in words or name.endswith("buffer.size"):
        number = _quantity(given.lower(), BYTES)
    elif unit := next((TIME_WORDS[word] for word in words if word in TIME_WORDS), None):
        ms = _quantity(given, MILLISECONDS)
        number = None if ms is None or ms % unit else ms // unit
    else:
        number = None
    return text if number is None or given.isdecimal() else str(number)


def size_text(size: float | None) -> str:
    """Format a number of bytes for display, such as 12.3 MiB."""
    if size is None:
        return "-"
    for unit in BINARY_UNITS:
        if size < 1024 or unit == BINARY_UNITS[-1]:
            break
        size /= 1024
    return f"{size:.0f} {unit}" if unit == "B" else f"{size:.1f} {unit}"


def age(seconds: float | None) -> str:
    """Format a duration for display in a single unit, such as 3 h."""
    if seconds is None:
        return "-"
    for unit, length in (("d", 86_400), ("h", 3_600), ("min", 60)):
        if seconds >= 2 * length:
            return f"{seconds / length:.0f} {unit}"
    return f"{seconds:.0f} s"


def _quantity(text: str, units: Mapping[str, int]) -> int | None:
    """Parse a number with one of these units into the smallest unit. Return None if it is malformed or too large.

    The smallest unit has no fractions, so that 1.000 is not taken for 1.
    """
    match = QUANTITY.fullmatch(text.strip())
    if match is None or match[3] not in units or (match[2] and units[match[3]] == 1):
        return None
    whole, fraction, unit = match.groups("")
    quantity: int = int(whole + fraction) * units[unit] // 10 ** len(fraction)
    return quantity if quantity <= LARGEST else None
