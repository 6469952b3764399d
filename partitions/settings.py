"""The settings that all partitions of a node share. Those of a topic are in `metadata/configs/topic.py`."""

import sys
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class PartitionSettings:
    """The node-wide settings of partitions: replication timeouts, syncing, and limits."""

    replica_lag_time_max_s: float = 10.0  # a follower that is behind for longer leaves the ISR
    isr_proposal_timeout_s: float = 5.0  # after this long without a response, another ISR may be proposed
    checkpoint_interval_bytes: int = 16 << 20  # the derived data is saved after this many appended bytes
    producer_id_expiration_s: float = 86_400.0
    fsync: bool = True  # False: acknowledge what the operating system has, as Kafka does by default
    caches_followers: bool = False  # True: synced records of followers stay in the page cache
    has_object_store: bool = False
    upload_lag_ms: int = 0  # a working object store has every record of this age
    opened_at_once_max: int = 100  # partitions that are opened before the node does other work
    handled_at_once_max: int = 1_000  # open partitions that are checked before the node does other work
    segment_files_open_max: int = 100_000  # of all logs; this and the next two are the limits of `budgets.py`
    event_id_bytes_total_max: int = 128 << 20
    producer_bytes_total_max: int = 128 << 20
    decompressed_bytes_max: int = 64 << 20  # the limit for one stored batch whose records are read; equal on all nodes
    segment_bytes_max: int = sys.maxsize  # what the size of the node's disk allows, whatever `segment.bytes` says
    batch_bytes_max: int = sys.maxsize  # what the node's memory allows for a new batch, also after decompression
