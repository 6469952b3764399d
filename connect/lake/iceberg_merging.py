"""Merges small data files of an Iceberg table.

Ten files whose sizes have the same number of digits become one, so a row is rewritten only a few times. The commit fails if the
table has got another snapshot since the files were chosen. A file that a delete file may concern is left to the engine that wrote
the deletes: a copy would bring its deleted rows back.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping

import pyarrow as pa
import pyarrow.parquet as pq
from pyiceberg.manifest import ManifestContent
from pyiceberg.schema import Schema, index_by_id

from .errors import StoreFailure
from .iceberg_snapshots import LiveFile, Snapshots
from .store import parquet_of

SMALL_BYTES, MERGED_BYTES_MAX = 10_000_000, 100_000_000
FILES_MIN, FILES_MAX = 10, 100
GROUP_BYTES = 16 << 20  # of a row group in memory
BATCH_ROWS = 8_192
FIELD_ID = b"PARQUET:field_id"


def merge_files(snapshots: Snapshots, summary: Mapping[str, str]) -> None:
    """Merge one group of small data files into one file, if there is such a group. One merge per call keeps the capture going."""
    chosen = _chosen(_without_deletes(snapshots))
    if not chosen:
        return
    schema = snapshots.table.schema()
    parquet = parquet_of(schema.as_arrow(), lambda: _groups(batch for file in chosen for batch in rows_of(snapshots, file)))
    merged = snapshots.write_data(parquet, schema)
    snapshots.add(merged, schema, summary=summary, replaced={file.location for file in chosen})


def rows_of(snapshots: Snapshots, file: LiveFile) -> Iterator[pa.RecordBatch]:
    """Yield the rows of a data file, converted to the table's current schema.

    Columns are found by their ids, because they may have been renamed or dropped.
    """
    schema: Schema = snapshots.table.schema()
    with snapshots.table.io.new_input(file.location).open() as stream:
        parquet = pq.ParquetFile(pa.BufferReader(stream.read()), page_checksum_verification=True)
    if not all(FIELD_ID in (field.metadata or ()) for field in parquet.schema_arrow):
        raise StoreFailure(f"the columns of {file.location} have no ids")
    named = _renamed(pa.struct(parquet.schema_arrow), {field_id: field.name for field_id, field in index_by_id(schema).items()})
    wanted = pa.struct(schema.as_arrow())
    for group in range(parquet.num_row_groups):
        for batch in parquet.iter_batches(BATCH_ROWS, [group], use_threads=False):
            yield pa.RecordBatch.from_struct_array(batch.to_struct_array().view(named).cast(wanted))


def _renamed(kind: pa.DataType, names: Mapping[int, str]) -> pa.DataType:
    """Return the Arrow type with its struct fields renamed by their Iceberg ids."""
    if pa.types.is_struct(kind):
        ids = [int(field.metadata[FIELD_ID]) for field in kind]
        return pa.struct(
            (names.get(field_id, f"\0{field_id}"), _renamed(field.type, names)) for field_id, field in zip(ids, kind, strict=True)
        )
    if pa.types.is_map(kind):
        return pa.map_(kind.key_type, _renamed(kind.item_type, names))
    if pa.types.is_large_list(kind):
        return pa.large_list(_renamed(kind.value_type, names))
    return pa.list_(_renamed(kind.value_type, names)) if pa.types.is_list(kind) else kind


def _without_deletes(snapshots: Snapshots) -> list[LiveFile]:
    """Return the small data files that no delete file can affect.

    A delete file affects no data file with a higher sequence number.
    """
    manifests = snapshots.manifests(snapshots.table.current_snapshot())
    deletes = [file for manifest in manifests if manifest.content != ManifestContent.DATA for file in snapshots.files(manifest)]
    newest = max((delete.sequence for delete in deletes if delete.target is None), default=-1)
    excluded = {None, *(snapshots.own_key(delete.target) for delete in deletes if delete.target)}
    small = (
        file
        for manifest in filter(snapshots.has_plain_data, manifests)
        for file in snapshots.files(manifest)
        if file.size < SMALL_BYTES
    )
    return [
        file
        for file in small
        if file.sequence > newest and file.location.endswith(".parquet") and snapshots.own_key(file.location) not in excluded
    ]


def _chosen(files: Iterable[LiveFile]) -> list[LiveFile]:
    """Return the files to merge: the oldest ones of the smallest size class that has at least FILES_MIN files."""
    by_digits = defaultdict(list)
    for file in sorted(files, key=lambda file: file.sequence):
        by_digits[len(str(file.size))].append(file)
    for digits, similar in sorted(by_digits.items()):
        if len(similar) >= FILES_MIN:
            return similar[: min(FILES_MAX, MERGED_BYTES_MAX // 10**digits)]
    return []


def _groups(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.Table]:
    """Combine record batches into row groups of about GROUP_BYTES."""
    group = []
    size = 0
    for batch in batches:
        group.append(batch)
        size = size + batch.nbytes
        if size >= GROUP_BYTES:
            yield pa.Table.from_batches(group)
            group = []
            size = 0
    if group:
        yield pa.Table.from_batches(group)
