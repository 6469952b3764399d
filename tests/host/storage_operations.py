"""Random operations on a disk and on a key-value store, for comparing their implementations."""

from typing import Any

from hypothesis import strategies as st

from quorumlog.host.ports import Disk, StorageError

NAMES = st.sampled_from(["a", "b", "d", "d/a", "d/e", "d/e/a"])
STEPS = st.one_of(
    st.tuples(st.just("append"), NAMES, st.binary(max_size=5)),
    st.tuples(st.just("truncate"), NAMES, st.integers(0, 6)),
    st.tuples(st.just("write_atomic"), NAMES, st.binary(max_size=5)),
    st.tuples(st.sampled_from(["make_directory", "delete", "sync_directory"]), NAMES, st.none()),
    st.tuples(st.just("rename"), NAMES, NAMES),
)
KEYS = st.binary(max_size=2)
OPERATIONS = st.one_of(
    st.tuples(st.just("put"), KEYS, st.binary(max_size=3)),
    st.tuples(st.just("delete"), KEYS, st.just(b"")),
    st.tuples(st.just("delete_range"), KEYS, KEYS).filter(lambda operation: operation[1] <= operation[2]),
)


def perform(disk: Disk, step: tuple[str, str, Any]) -> object:
    """Run one operation on the disk, and return its result (or "refused"), the listings and the file contents."""
    operation, path, argument = step
    result: object = None
    try:
        if operation in ("append", "truncate"):
            file = disk.open(path)
            try:
                if operation == "append":
                    file.append([argument])
                else:
                    file.truncate(min(argument, file.size()))
                file.sync()
                result = file.size(), file.read(1, 3)
            finally:
                file.close()
        elif argument is None:
            getattr(disk, operation)(path)
        else:
            getattr(disk, operation)(path, argument)
    except StorageError:
        result = "refused"
    listings = [(directory, disk.list(directory)) for directory in ("", "d", "d/e", "a", "none")]
    return result, listings, [disk.read_file(name) for name in ("a", "d/a", "d/e/a") if is_file(disk, name)]


def is_file(disk: Disk, name: str) -> bool:
    try:
        disk.read_file(name)
    except FileNotFoundError, StorageError:
        return False
    return True
