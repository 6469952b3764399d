"""Workloads that use real client libraries on a cluster under faults, and record a history for the checker.

    with HistoryWriter(path) as history:
        running = start(bootstrap, history=history, seed=7)
        ...                                   # faults
        running.finish(timeout_s=60)          # after the faults: wait for all responses, and read everything again

A *kind* is a topic with its own producers and readers (`kinds.py`), on any Kafka-compatible cluster. Consumer groups
(`groups.py`) read some of the topics; their assignments and commits are checked separately from the history. Transactional
clients (`chaos/load/`) move records between two topics exactly once. Each client has a thread. Each *process* of the history runs
one operation at a time, but several processes may share a client.
"""

from quorumlog.chaos.load.isolated import preload
from quorumlog.chaos.load.ledger import Counts

from .groups import GROUPS
from .running import KINDS, WORKLOADS, Running, WorkloadError, start

__all__ = ["GROUPS", "KINDS", "WORKLOADS", "Counts", "Running", "WorkloadError", "start"]

preload("pytest", __name__)
