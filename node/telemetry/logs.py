"""The format of log lines.

text  2026-01-31 12:00:00,123 INFO    node 1 quorumlog.node.replication.replicas: events-0: leader in epoch 3 ...
json  {"time": "2026-01-31T12:00:00.123+00:00", "level": "info", "node": 1, "logger": "quorumlog.node.replication.replicas",
       "message": "events-0: leader in epoch 3 ...", "topic": "events", "partition": 0, "epoch": 3}
"""

import json
import logging
from collections.abc import Callable
from datetime import datetime
from typing import Any

from quorumlog.wire.ids import LeaderEpoch, NodeId, TopicPartition
from quorumlog.wire.log_levels import LEVELS, level_name

from ..config import NodeConfig
from ..log_levels import PACKAGES, TOP, Thresholds


def set_up_logging(config: NodeConfig) -> None:
    handler = logging.StreamHandler()
    if config.log_format == "json":
        handler.setFormatter(JsonFormatter(config.node_id))
    else:
        handler.setFormatter(TextFormatter(f"%(asctime)s %(levelname)-7s node {config.node_id} %(name)s: %(message)s"))
    threshold = LEVELS[level_name(config.log_level)]
    logging.basicConfig(level=max(threshold, logging.INFO), handlers=[handler], force=True)  # libraries log secrets at DEBUG
    if threshold < logging.INFO:
        logging.getLogger(TOP).setLevel(threshold)


def apply_log_levels(thresholds: Thresholds) -> None:
    """Set the levels of quorumlog's loggers, in a process that runs only one node."""
    loaded = [name for name in list(logging.root.manager.loggerDict) if name.startswith(PACKAGES)]
    for name in (*thresholds, *loaded):
        threshold = thresholds.get(name, logging.NOTSET)
        if logging.getLogger(name).level != threshold:
            logging.getLogger(name).setLevel(threshold)


def add_epochs_to_logs(epoch_of: Callable[[TopicPartition], LeaderEpoch | None]) -> None:
    """Make JSON log lines about a partition include its leader epoch. `epoch_of` may be called on any thread."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler.formatter, JsonFormatter):
            handler.formatter.epoch_of = epoch_of


class TextFormatter(logging.Formatter):
    """A log formatter that escapes unprintable characters, so that clients' names cannot forge lines or control a terminal."""

    def formatMessage(self, record: logging.LogRecord) -> str:  # noqa: N802 - the name of the standard library
        line = super().formatMessage(record)
        if line.isprintable():
            return line
        return "".join(
            [character if character.isprintable() else character.encode("unicode_escape").decode() for character in line]
        )


class JsonFormatter(logging.Formatter):
    """A log formatter that writes each message as one line of JSON.

    `topic`, `partition` and `epoch` are there if the line is about one partition, `trace_id` if it is about a traced request.
    """

    def __init__(self, node_id: NodeId) -> None:
        from opentelemetry.trace import get_current_span  # lines of text do not need the library

        super().__init__()
        self._current_span = get_current_span
        self._node_id = node_id
        self.epoch_of: Callable[[TopicPartition], LeaderEpoch | None] = lambda _: None

    def format(self, record: logging.LogRecord) -> str:
        line: dict[str, Any] = {
            "time": datetime.fromtimestamp(record.created).astimezone().isoformat(timespec="milliseconds"),
            "level": record.levelname.lower(),
            "node": self._node_id,
            "logger": record.name,
            "message": record.getMessage(),
        }
        tp = record.args[0] if isinstance(record.args, tuple) and record.args else None
        if isinstance(tp, TopicPartition):
            line |= {"topic": tp.topic, "partition": tp.partition}
            epoch = self.epoch_of(tp)
            if epoch is not None:
                line["epoch"] = epoch
        if (request := self._current_span()).is_recording():  # a task that began in a request can live longer
            line["trace_id"] = f"{request.get_span_context().trace_id:032x}"
        if record.exc_info:
            line["exception"] = self.formatException(record.exc_info)
        return json.dumps(line)
