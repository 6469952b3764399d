"""Creates the store's data about partitions again from the segment files. The node must be stopped."""

from collections.abc import Callable
from dataclasses import dataclass
from uuid import UUID

from quorumlog.host.ports import Disk, KVStore, WriteBatch
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.ids import TopicPartition

from ..dedup.dedup import begin
from ..keys import Keys, read_log_start
from ..partition import PartitionSettings
from ..producers.states import ProducerStates
from .directory import LOGS_DIRECTORY, parse_directory_name
from .log import Log
from .recovery import RecoveryReport, recover
from .renewal import renew_unpromised
from .rolling import segment_bytes_max


@dataclass(frozen=True, slots=True)
class Rebuilt:
    """One partition, read from end to end."""

    directory: str
    topic_id: UUID
    partition: int
    report: RecoveryReport


def rebuild(
    disk: Disk,
    store: KVStore,
    *,
    wall_ms: int,
    config: TopicConfig | None = None,
    settings: PartitionSettings | None = None,
    progress: Callable[[Rebuilt], None] | None = None,
) -> list[Rebuilt]:
    """Rebuild every partition under `logs/`; `progress` is called after each. A damaged one is reported and left as it is.

    Which events were seen is learned anew only where `config`, for all of them, has a window: a topic's own settings are in the
    metadata, which is not read here.
    """
    config, settings = config or TopicConfig(), settings or PartitionSettings()
    renew_unpromised(disk, store)
    done = []
    for name in disk.list(LOGS_DIRECTORY):
        owner = parse_directory_name(name)
        if owner is None:
            continue
        tp, topic_id = owner
        report = _rebuild_one(
            disk, store, f"{LOGS_DIRECTORY}/{name}", tp, Keys(topic_id, tp.partition), config, settings, wall_ms
        )
        done.append(Rebuilt(f"{LOGS_DIRECTORY}/{name}", topic_id, tp.partition, report))
        if progress is not None:
            progress(done[-1])
    return done


def _rebuild_one(
    disk: Disk,
    store: KVStore,
    directory: str,
    tp: TopicPartition,
    keys: Keys,
    config: TopicConfig,
    settings: PartitionSettings,
    wall_ms: int,
) -> RecoveryReport:
    start_offset = read_log_start(store, keys)  # it is not in the segments
    batch = WriteBatch()
    batch.delete_range(*keys.everything())
    store.write(batch)
    producers = ProducerStates(expiration_ms=int(settings.producer_id_expiration_s * 1000), producers_max=settings.producers_max)
    log = Log(
        disk,
        store,
        directory,
        keys,
        producers,
        begin(tp, store, keys, config, decompressed_bytes_max=settings.decompressed_bytes_max),
        segment_bytes=segment_bytes_max(config),
        index_interval_bytes=config.index_interval_bytes,
        checkpoint_interval_bytes=settings.checkpoint_interval_bytes,
    )
    found = recover(log, wall_ms)
    if found.damage is None:
        if log.start_offset < start_offset <= log.end_offset:
            log.raise_start(start_offset)
        batch = WriteBatch()
        log.put_final(batch)
        store.write(batch)
    log.close()
    store.sync()
    return found.report
