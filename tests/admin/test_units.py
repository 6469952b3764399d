"""Tests of parsing durations, sizes and rates with units."""

import pytest

from quorumlog.admin import InvalidInput
from quorumlog.admin.units import bytes_per_s, duration_ms, setting_value, size_bytes


def test_units_and_fractions_are_parsed():
    assert [duration_ms(text) for text in ("500ms", "90s", " 1.5 h", "7d")] == [500, 90_000, 5_400_000, 604_800_000]
    assert [size_bytes(text) for text in ("0", "10MB", "1.5GiB", "4 kib")] == [0, 10**7, 3 << 29, 4096]
    assert bytes_per_s("10MB/s") == 10**7


@pytest.mark.parametrize(
    ("parse", "text"),
    [
        (duration_ms, "90"),
        (duration_ms, "1M"),
        (duration_ms, "-1s"),
        (size_bytes, "1.000"),
        (size_bytes, "9" * 19),
        (bytes_per_s, "0"),
    ],
)
def test_what_is_ambiguous_or_out_of_range_is_refused(parse, text):
    with pytest.raises(InvalidInput, match="such as"):
        parse(text)


@pytest.mark.parametrize(
    ("name", "text", "value"),
    [
        ("retention.ms", "7d", "604800000"),
        ("offsets.retention.minutes", "2h", "120"),
        ("max.message.bytes", "2MiB", "2097152"),
        ("log.cleaner.dedupe.buffer.size", "1MB", "1000000"),
        ("leader.replication.throttled.rate", "10MB/s", "10000000"),
        ("log.retention.hours", "90m", "90m"),
        ("retention.ms", "-1", "-1"),
        ("retention.ms", "1GB", "1GB"),
        ("segment.bytes", "007", "007"),
        ("compression.type", "7d", "7d"),
    ],
)
def test_a_setting_gets_the_unit_of_its_name(name: str, text: str, value: str) -> None:
    """A value like "7d" is converted to the unit in the setting's name; other text is left for the cluster to check."""
    assert setting_value(name, text) == value
