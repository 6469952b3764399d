"""`quorumlog log`: shows and checks segment files. It needs no node, and changes nothing."""

import os
import sys
from collections.abc import Iterator, Sequence
from typing import Any

import click

from quorumlog.host.ports import StorageError
from quorumlog.partitions.log.files import read_files, segment_file
from quorumlog.partitions.log.scan import DamagedBatch, LocatedBatch
from quorumlog.partitions.log.segment import Segment, base_offset_of, file_name
from quorumlog.wire.batches import BatchError
from quorumlog.wire.records.record import iterate_records
from quorumlog.wire.wording import counted

from ..command_line import output_option, print_data, refuse
from .journaled import ReadOnlyFiles, find_incomplete
from .shown import batch_fields, batch_line, damage_fields, record_fields, record_line

DECOMPRESSED_BYTES_MAX = 1 << 30  # of one batch


@click.group("log")
def log() -> None:
    """Show and check segment files, without a node.

    PATH is a segment file or the directory of a partition, below logs/ in the data directory of a node. The files of Apache
    Kafka can be read, too. Records that are only in the node's journal are included. Nothing is changed.
    """


@log.command()
@click.argument("path")
@click.option("--records", is_flag=True, help="Show the records of each batch, too.")
@output_option
def dump(path: str, records: bool, output: str) -> None:
    """Show each batch: offsets, position, epoch, time, compression, producer.

    \b
    quorumlog log dump DATA_DIR/logs/orders-0-*/
    quorumlog log dump 00000000000000000000.log --records --output json | jq .

    With --output json, each line is the JSON object of one batch; with yaml, each batch is a document. The exit status is 1 if
    a batch is not valid, or if the journal of a stopped node has records that the files lack, as after a crash.
    """
    incomplete = find_incomplete([path])
    is_valid = True
    file = ""
    for segment, batch in _read(path, ReadOnlyFiles()):
        if output == "text" and segment.path != file:
            file = segment.path
            click.echo(file)
        if isinstance(batch, DamagedBatch):
            is_valid = False
            if output == "text":
                click.echo(f"NOT VALID: {batch.reason}")
            else:
                print_data(output, damage_fields(segment.path, batch))
            continue
        fields = batch_fields(segment.path, batch)
        if records:
            is_valid &= _add_records(fields, segment, batch)
        if output != "text":
            print_data(output, fields)
            continue
        click.echo(batch_line(fields))
        for record in fields.get("records", ()):
            click.echo(record_line(record))
        if "error" in fields:
            click.echo(f"  NOT VALID: {fields['error']}")
    if incomplete:
        click.echo(f"INCOMPLETE: {incomplete[path]}", err=True)
    sys.exit(0 if is_valid and not incomplete else 1)


@log.command()
@click.argument("paths", nargs=-1, required=True, metavar="PATH...")
@output_option
def verify(paths: Sequence[str], output: str) -> None:
    """Check each batch: CRC, offsets, epochs.

    \b
    quorumlog log verify DATA_DIR/logs/*

    The exit status is 1 if a batch is not valid, or if the journal of a stopped node has records that the files lack, as
    after a crash. The last batch may be incomplete if the node runs, or was killed: the node removes it when it starts.

    No CRC covers offsets. So the last batch counts as not valid if it alone jumps over offsets, although compaction can do
    that, too. `quorumlog doctor` knows whether a log was compacted.
    """
    results = []
    incomplete = find_incomplete(paths)
    files = ReadOnlyFiles()
    for path in paths:
        result: dict[str, Any] = _verified(path, files) | {"incomplete": incomplete.get(path)}
        results.append(result)
        if output == "text":
            for error in result["errors"]:
                click.echo(f"NOT VALID: {error['error']}")
            if path in incomplete:
                click.echo(f"INCOMPLETE: {incomplete[path]}")
            click.echo(_summary(result))
    if output != "text":
        print_data(output, results)
    sys.exit(1 if incomplete or any(result["errors"] for result in results) else 0)


def _read(path: str, files: ReadOnlyFiles) -> Iterator[tuple[Segment, LocatedBatch | DamagedBatch]]:
    """Yield each batch, valid or damaged, of a segment file or log directory. Exit with a message if it cannot be read."""
    try:
        if os.path.isdir(path):
            names = [name for name in sorted(os.listdir(path)) if base_offset_of(name) is not None]
            if not names:
                raise StorageError(f"there are no segment files in {path}")
        else:
            path, _, name = path.rpartition("/")
            names = [name]
        yield from read_files([segment_file(files, f"{path.rstrip('/')}/{name}" if path else name) for name in names])
    except (StorageError, OSError) as error:
        refuse(str(error))


def _read_doubting_last_offset(path: str, files: ReadOnlyFiles) -> Iterator[tuple[Segment, LocatedBatch | DamagedBatch]]:
    """Yield what `_read` does, but take the last batch as damaged if it alone jumps over offsets.

    Any other batch has a successor that exposes a corrupt offset.
    """
    held: tuple[Segment, LocatedBatch | DamagedBatch] | None = None  # the latest batch, which may be the last one
    expected = None  # the offset at which it should begin; unknown after damage
    jumps = set[tuple[str, int]]()  # file and position of the valid batches that begin later than expected
    for segment, batch in _read(path, files):
        if held is not None:
            yield held
            expected = held[1].header.next_offset if isinstance(held[1], LocatedBatch) else None
        held = segment, batch
        if batch.position == 0:
            expected = segment.base_offset
        if isinstance(batch, DamagedBatch):
            jumps.discard((segment.path, batch.position))
        elif expected is not None and batch.header.base_offset > expected:
            jumps.add((segment.path, batch.position))
    if held is None:
        return
    segment, last = held
    if isinstance(last, LocatedBatch) and expected is not None and jumps == {(segment.path, last.position)}:
        next_file = os.path.join(os.path.dirname(segment.path), file_name(last.header.next_offset))
        if not os.path.exists(next_file):  # its name would confirm the offset
            reason = f"the batch there begins at offset {last.header.base_offset}, which is wrong unless the log was compacted"
            last = DamagedBatch(segment, last.position, expected, reason)
    yield segment, last


def _add_records(fields: dict[str, Any], segment: Segment, scanned: LocatedBatch) -> bool:
    """Add a batch's records to `fields`. If they cannot be decoded despite a valid CRC, add the error and return False."""
    fields["records"] = shown = []
    try:
        batch_bytes = segment.read(scanned.position, scanned.header.size)
        for record in iterate_records(batch_bytes, scanned.header, decompressed_bytes_max=DECOMPRESSED_BYTES_MAX):
            shown.append(record_fields(record))
    except (BatchError, StorageError) as error:
        fields["is_valid"], fields["error"] = False, str(error)
        return False
    return True


def _verified(path: str, files: ReadOnlyFiles) -> dict[str, Any]:
    """Check all batches of a segment file or log directory, and return their counts, offsets and errors."""
    result: dict[str, Any] = {"path": path, "files": 0, "batches": 0, "bytes": 0, "first_offset": None, "next_offset": None}
    errors = []
    file = ""
    missing = 0
    for segment, batch in _read_doubting_last_offset(path, files):
        if segment.path != file:
            file = segment.path
            result["files"] += 1
        if isinstance(batch, DamagedBatch):
            errors.append(damage_fields(segment.path, batch))
            continue
        header = batch.header
        if result["next_offset"] is None:
            result["first_offset"] = header.base_offset
        else:
            missing += header.base_offset - result["next_offset"]
        result["next_offset"] = header.next_offset
        result["batches"] += 1
        result["bytes"] += header.size
    return {**result, "missing_offsets": missing, "errors": errors}


def _summary(result: dict[str, Any]) -> str:
    files = result["files"]
    batches = result["batches"]
    errors = len(result["errors"])
    range_text = f", offsets {result['first_offset']} to {result['next_offset'] - 1}" if batches else ""
    places = counted(errors, "place is", "places are")
    verdict = f"{places} not valid" if errors else "incomplete" if result["incomplete"] else "valid"
    line = f"{result['path']}: {counted(batches, 'batch', 'batches')} in {counted(files, 'file')}{range_text}: {verdict}"
    if result["missing_offsets"] and not errors:
        offsets = counted(result["missing_offsets"], "offset is", "offsets are")
        line += f" ({offsets} missing between batches, as in a compacted topic)"
    return line
