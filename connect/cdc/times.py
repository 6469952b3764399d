"""Dates and times as numbers, from the text of PostgreSQL (datestyle ISO, intervalstyle postgres, timezone UTC).

MySQL writes dates and times without a zone in the same way.
"""

import re
from datetime import date, datetime, timedelta

EPOCH_DAY = date(1970, 1, 1).toordinal()
DAY_US, SECOND_US = 86_400_000_000, 1_000_000
MONTH_US = 2_629_800_000_000  # a twelfth of 365.25 days
INT64_MAX = 2**63 - 1

# What PostgreSQL's JDBC driver, and so Debezium, makes of `infinity`.
INFINITE_DAYS = {"infinity": 2_147_483_647, "-infinity": -2_147_483_648}
INFINITE_MS = {"infinity": 9_223_372_036_825_200_000, "-infinity": -9_223_372_036_832_400_000}

INTERVAL = re.compile(
    r"(?:([+-]?\d+) years? ?)?(?:([+-]?\d+) mons? ?)?(?:([+-]?\d+) days? ?)?(?:([+-]?)(\d+):(\d\d):(\d\d(?:\.\d+)?))?"
)
ZONE = re.compile(r"([+-])(\d\d)(?::(\d\d))?(?::(\d\d))?$")


def days_of(text: str) -> int:
    """Convert a date's text to days since 1970-01-01."""
    if text in INFINITE_DAYS:
        return INFINITE_DAYS[text]
    try:
        return date.fromisoformat(text).toordinal() - EPOCH_DAY
    except ValueError:  # a year after 9999, or before 1
        body, _, era = text.partition(" ")
        year, month, day = map(int, body.split("-"))
        if era == "BC":
            year = 1 - year
        # The proleptic Gregorian calendar repeats every 400 years (146097 days).
        cycles, rest = divmod(year - 1, 400)
        return cycles * 146_097 + date(rest + 1, month, day).toordinal() - EPOCH_DAY


def time_us(text: str) -> int:
    """Convert a time such as `12:34:56.5` to microseconds since midnight."""
    hours, minutes, seconds = text.split(":")
    whole, _, fraction = seconds.partition(".")
    return (int(hours) * 3600 + int(minutes) * 60 + int(whole)) * SECOND_US + int(f"{fraction:0<6}")


def timestamp_us(text: str) -> int:
    """Convert a timestamp such as `2020-02-29 12:34:56.5` to microseconds since 1970. It must not be `infinity`."""
    day, _, rest = text.partition(" ")
    clock, _, era = rest.partition(" ")
    return days_of(f"{day} {era}" if era else day) * DAY_US + time_us(clock)


def zoned_timestamp(text: str, digits: int) -> str:
    """Convert `2020-02-29 12:34:56.5+00` to ISO 8601, with `digits` fractional digits of a second."""
    if text in INFINITE_MS:
        return text
    day, clock, *era = text.split(" ")
    if era:
        year, rest = day.split("-", 1)
        day = f"{1 - int(year):05d}-{rest}" if int(year) > 1 else f"0000-{rest}"
    elif len(day) > 10:
        day = f"+{day}"
    whole, _, fraction = clock[:-3].partition(".")
    return f"{day}T{whole}.{fraction:0<{digits}}Z" if digits else f"{day}T{whole}Z"


def zoned_time(text: str) -> str:
    """Convert a time with a zone to UTC: `12:34:56.5+02` becomes `10:34:56.5Z`."""
    zone = ZONE.search(text)
    assert zone, text
    sign, *parts = zone.groups()
    hours, minutes, seconds = (int(part or 0) for part in parts)
    shift_us = (hours * 3600 + minutes * 60 + seconds) * SECOND_US * (-1 if sign == "-" else 1)
    utc = datetime.min + timedelta(microseconds=(time_us(text[: zone.start()]) - shift_us) % DAY_US)
    return f"{utc:%H:%M:%S.%f}".rstrip("0").removesuffix(".") + "Z"


def zoned_time_distortion(text: str) -> str | None:
    """Return how `zoned_time` changes a time with a zone, or None if it keeps it."""
    if not text.endswith("+00"):
        return "loses its zone"
    return "becomes 00:00" if text.startswith("24") else None


def interval_distortion(text: str) -> str | None:
    """Return how `interval_us` changes an interval, or None if it keeps it."""
    if abs(interval_us(text)) >= INT64_MAX:
        return "becomes the largest or the smallest 64-bit number"
    return "counts a month as 30.4375 days" if "year" in text or "mon" in text else None


def interval_us(text: str) -> int:
    """Convert an interval's text to microseconds, with months of average length.

    Infinite intervals, and those beyond 64 bits, are clamped to 64 bits.
    """
    if text in INFINITE_MS:
        return INT64_MAX if text == "infinity" else -INT64_MAX - 1
    interval = INTERVAL.fullmatch(text)
    assert interval, text
    years, months, days, sign, hours, minutes, seconds = interval.groups()
    days_us = (int(years or 0) * 12 + int(months or 0)) * MONTH_US + int(days or 0) * DAY_US
    us = time_us(f"{hours}:{minutes}:{seconds}") if hours else 0
    return max(-INT64_MAX - 1, min(INT64_MAX, days_us + (-us if sign == "-" else us)))
