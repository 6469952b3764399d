"""Gives each node its own log, although all of them use the loggers of one process. The handlers of the test see none of it."""

import logging
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from quorumlog.node.log_levels import Thresholds, threshold_of

from .loop import PROCESS, Process

FOLDERS = tuple(f"quorumlog.{name}" for name in ("node", "partitions", "raft", "metadata", "coordinators", "local.memory"))
FORMAT = logging.Formatter("%(asctime)s %(levelname)-7s %(name)s: %(message)s")

_lock = threading.Lock()
_cluster_count = 0
_former_levels: dict[logging.Logger, int] = {}
_lowered: set[str] = set()  # loggers that create DEBUG records only because some node has wanted them


@contextmanager
def diverted_logs() -> Iterator[None]:
    """Send each node's log lines to its own log within the block. After the last cluster's block, the loggers are restored."""
    _count(+1)
    try:
        yield
    finally:
        _count(-1)


def apply_log_levels(process: Process, thresholds: Thresholds) -> None:
    """Set the log levels of one node. The other nodes and the test keep theirs."""
    process.log_thresholds = thresholds
    with _lock:
        for logger in _former_levels:
            # A folder's logger would pass its level on to modules that are imported later, and have no filter.
            if logger.name not in FOLDERS and threshold_of(logger.name, thresholds) <= logging.DEBUG < logger.level:
                _lowered.add(logger.name)
                logger.setLevel(logging.DEBUG)


def _count(change: int) -> None:
    global _cluster_count
    with _lock:
        _cluster_count += change
        if _cluster_count:
            _divert()
        else:
            _restore()


def _divert() -> None:
    for name, logger in list(logging.root.manager.loggerDict.items()):
        if name.startswith(FOLDERS) and isinstance(logger, logging.Logger) and logger not in _former_levels:
            _former_levels[logger] = logger.level
            logger.setLevel(min(logger.getEffectiveLevel(), logging.INFO))
            logger.addFilter(_take_from_node)


def _restore() -> None:
    for logger, level in _former_levels.items():
        logger.setLevel(level)
        logger.removeFilter(_take_from_node)
    _former_levels.clear()
    _lowered.clear()


def _take_from_node(record: logging.LogRecord) -> bool:
    """Write a node's log record to that node's log. As a filter, return True only for records that are not from a node."""
    process = PROCESS.get()
    if process is None:
        return record.levelno >= logging.INFO or record.name not in _lowered
    threshold = threshold_of(record.name, process.log_thresholds) if process.log_thresholds else logging.INFO
    if not process.is_dead and record.levelno >= threshold:
        process.write_log(FORMAT.format(record))
    return False
