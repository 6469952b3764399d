"""Reports what occupies the node's disk."""

from collections import Counter
from collections.abc import Callable, Iterable

from quorumlog.host.ballast import BALLAST
from quorumlog.host.ports import Worker
from quorumlog.metadata.internal_topics import INTERNAL_TOPICS
from quorumlog.metadata.records import ResourceKind
from quorumlog.partitions.journal.file import JOURNAL
from quorumlog.partitions.log.directory import DELETING_DIRECTORY, LOGS_DIRECTORY, parse_directory_name
from quorumlog.partitions.log.segment import CLEANED_SUFFIX
from quorumlog.partitions.repair.patching import PATCHED_PATH
from quorumlog.wire.reports import DISK_USES, DiskUses

from ..coordination import snapshots
from ..leading.reports import Reporter, ReportRequest
from ..repair.stray_names import INCOMPLETE_PATH, STRAYS_DIRECTORY
from ..replication.node_health.disk_space import DiskSpace

# The field of `DiskUses` for each name in the data directory, except for the logs.
USES = {
    snapshots.DIRECTORY: "internal_topics",
    JOURNAL: "journal",
    "store": "store",
    "raft": "raft",
    "remote-cache": "cache",
    PATCHED_PATH: "copies",
    DELETING_DIRECTORY: "copies",
    STRAYS_DIRECTORY: "stray",
    BALLAST: "ballast",
}


def disk_uses_reporter(space: DiskSpace, occupied: Callable[[], Iterable[tuple[str, int]]], worker: Worker) -> Reporter:
    """Return the reporter of the disk's uses. `occupied` lists the paths of the data directory with their bytes, and blocks."""

    async def read(_question: ReportRequest) -> DiskUses | None:
        by_use = await worker.run(lambda: sum_by_use(occupied()))
        space.check()
        if not by_use or space.total < 0:
            return None
        by_use["reserve"] = space.free - space.usable
        by_use["free"] = space.usable
        by_use["other"] = max(0, space.total - by_use.total())
        return DiskUses(**by_use)

    return Reporter(DISK_USES, ResourceKind.BROKER, read)


def sum_by_use(occupied: Iterable[tuple[str, int]]) -> Counter[str]:
    """Add up the bytes of the files that the node knows, by the field of `DiskUses`."""
    by_use = Counter[str]()
    for path, size in occupied:
        if use := _use_of(path):
            by_use[use] += size
    return by_use


def _use_of(path: str) -> str | None:
    top, _, rest = path.partition("/")
    if path.endswith(CLEANED_SUFFIX) or path.startswith(INCOMPLETE_PATH + "/"):
        return "copies"
    if top != LOGS_DIRECTORY:
        return USES.get(top)
    log = parse_directory_name(rest.partition("/")[0])
    return "internal_topics" if log is not None and log[0].topic in INTERNAL_TOPICS else "topics"
