"""Batches and records of segment files as text, JSON and YAML."""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from quorumlog.partitions.log.scan import DamagedBatch, LocatedBatch
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record
from quorumlog.wire.wording import counted

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def batch_fields(path: str, located_batch: LocatedBatch) -> dict[str, Any]:
    """Return the position and header fields of a batch in the segment file `path`, for output."""
    header = located_batch.header
    compression = header.compression
    fields = {
        "file": path,
        "position": located_batch.position,
        "size": header.size,
        "first_offset": header.base_offset,
        "last_offset": header.last_offset,
        "leader_epoch": header.leader_epoch,
        "record_count": header.record_count,
        "first_timestamp": header.base_timestamp,
        "max_timestamp": header.max_timestamp,
        "timestamp_type": "LogAppendTime" if header.is_log_append_time else "CreateTime",
        "compression": Compression(compression).name.lower() if compression <= max(Compression) else str(compression),
        "crc": f"{header.crc:#010x}",
        "is_valid": True,
    }
    if header.producer_id >= 0:
        fields["producer"] = {"id": header.producer_id, "epoch": header.producer_epoch, "first_sequence": header.base_sequence}
    if header.is_transactional:
        fields["is_transactional"] = True
    if header.is_control:
        fields["is_control"] = True
    return fields


def damage_fields(path: str, bad: DamagedBatch) -> dict[str, Any]:
    return {"file": path, "position": bad.position, "offset": bad.offset, "is_valid": False, "error": bad.reason}


def record_fields(record: Record) -> dict[str, Any]:
    return {
        "offset": record.offset,
        "timestamp": record.timestamp,
        "key": escaped(record.key),
        "value": escaped(record.value),
        "headers": [[name, escaped(value)] for name, value in record.headers],
    }


def batch_line(fields: Mapping[str, Any]) -> str:
    producer = fields.get("producer")
    parts = [
        f"offset {fields['first_offset']} to {fields['last_offset']}",
        f"byte {fields['position']}",
        f"{fields['size']} bytes",
        f"epoch {fields['leader_epoch']}",
        f"{counted(fields['record_count'], 'record')}",
        time_text(fields["max_timestamp"]),
        f"compression {fields['compression']}",
        *([f"producer {producer['id']} epoch {producer['epoch']} sequence {producer['first_sequence']}"] if producer else []),
        *(["transactional"] if "is_transactional" in fields else []),
        *(["control"] if "is_control" in fields else []),
        f"CRC {fields['crc']}",
    ]
    return ", ".join(parts)


def record_line(fields: Mapping[str, Any]) -> str:
    headers = "".join(f" {quoted(escaped(name.encode()))}={quoted(value)}" for name, value in fields["headers"])
    line = f"  {fields['offset']}  {time_text(fields['timestamp'])}  {quoted(fields['key'])}  {quoted(fields['value'])}"
    return f"{line}  headers{headers}" if headers else line


def escaped(data: bytes | None) -> str | None:
    """Decode bytes as UTF-8 for display, with Python escapes for invalid bytes, unprintable characters and backslashes.

    The result cannot control a terminal.
    """
    if data is None:
        return None
    text = data.replace(b"\\", b"\\\\").decode("utf-8", "backslashreplace")
    return (
        text
        if text.isprintable()
        else "".join(character if character.isprintable() else ascii(character)[1:-1] for character in text)
    )


def quoted(text: str | None) -> str:
    return "null" if text is None else f'"{text}"'


def time_text(timestamp_ms: int) -> str:
    if timestamp_ms < 0:
        return "no timestamp"
    try:
        return (EPOCH + timedelta(milliseconds=timestamp_ms)).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    except OverflowError:
        return f"{timestamp_ms} ms"
