"""Tests that the names that external programs import from `quorumlog.wire` remain available."""


def test_programs_find_what_they_need_to_write_batches() -> None:
    """`quorumlog.wire.records` exports the names that external tests use to build batches."""
    from quorumlog.wire.records import Compression, Record, build_batch, iterate_records, with_crc

    assert with_crc(build_batch([Record(value=b"x")], compression=Compression.NONE)) and callable(iterate_records)
