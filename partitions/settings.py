"""The settings that all partitions of a node share. Those of a topic are in `metadata/configs/topic.py`."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class PartitionSettings:
    replica_lag_time_max_s: float = 10.0
    isr_proposal_timeout_s: float = 5.0  # without an answer, another ISR may be proposed
    checkpoint_interval_bytes: int = 16 << 20
    producer_id_expiration_s: float = 86_400.0
    producers_max: int = 10_000  # known at once; the least recently active one is forgotten first
    fsync: bool = True  # False: acknowledge what the operating system has, as Kafka does by default
    caches_followers: bool = False  # True: synced records of followers stay in the page cache
    has_object_store: bool = False
    upload_lag_ms: int = 0  # a working object store has every record of this age
    opened_at_once_max: int = 100  # partitions; then the node does other work
    handled_at_once_max: int = 1_000  # the same for checks of partitions that are open
    decompressed_bytes_max: int = 64 << 20  # of one batch whose records are read
