"""The log levels of one node, which an operator can change for a limited time (KIP-412).

Loggers are named after modules, and form a tree below `root`. A logger without a level of its own has that of its nearest
ancestor. The levels are in memory only, so a change needs neither the controller nor the disk.

The loggers of libraries are not in the tree: at DEBUG, they can print credentials.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from quorumlog.wire.log_levels import LEVELS, ROOT, level_name
from quorumlog.wire.reports import ChangedLogLevel, LogLevelsReport

logger = logging.getLogger(__name__)

TOP = "quorumlog"
PACKAGES = tuple(f"{TOP}.{name}" for name in ("coordinators", "host", "node", "partitions", "raft"))
REQUESTS = "quorumlog.node.kafka.request_log"
# These report the changes of levels and the failures of the audit log, so no client may silence them.
FIXED = (__name__, "quorumlog.node.features.audit")
# Names from the runbooks of Apache Kafka, each with the logger of the part that does the same work here.
KAFKA_NAMES = {
    "kafka": TOP,
    "kafka.authorizer.logger": REQUESTS,  # its lines have the principal, and each refused topic or group
    "kafka.cluster.Replica": "quorumlog.node.replication.sender",
    "kafka.controller": "quorumlog.node.controller",
    "kafka.coordinator": "quorumlog.node.coordination",
    "kafka.log.LogCleaner": "quorumlog.node.compaction",
    "kafka.network.SocketServer": "quorumlog.node.kafka",
    "kafka.request.logger": REQUESTS,
    "kafka.server.ControllerServer": "quorumlog.node.controller",
    "kafka.server.KafkaRequestHandler": REQUESTS,
    "kafka.server.ReplicaManager": "quorumlog.node.replication",
    "org.apache.kafka.raft": "quorumlog.raft",
    "state.change.logger": "quorumlog.node.replication.replicas",
}

Thresholds = Mapping[str, int]
"""The numeric level of `TOP`, and of each logger that does not inherit its level."""


def threshold_of(name: str, thresholds: Thresholds) -> int:
    """Return the numeric level that applies to a logger: its own, or that of its nearest ancestor."""
    while name and name not in thresholds:
        name = name.rpartition(".")[0]
    return thresholds[name or TOP]


def logger_names() -> list[str]:
    """Return the names of all loggers whose level can be changed."""
    loaded = [name for name in list(logging.root.manager.loggerDict) if name.startswith(PACKAGES) and not name.startswith(FIXED)]
    return sorted({ROOT, *loaded, *KAFKA_NAMES, *KAFKA_NAMES.values()})


@dataclass(frozen=True, slots=True)
class _Override:
    level: str
    ends_at: float  # in the event loop's time
    timer: asyncio.TimerHandle


class LogLevels:
    """The configured log level of a node, and the temporary levels of its loggers. The node owns it.

    It changes no logger itself, because several nodes can share a process. Its subscribers do that.
    """

    def __init__(self, configured: str) -> None:
        self._configured = level_name(configured)
        self._overrides: dict[str, _Override] = {}
        self._subscribers: list[Callable[[Thresholds], None]] = []

    def subscribe(self, subscriber: Callable[[Thresholds], None]) -> None:
        """Call the subscriber with the thresholds now, and after each change."""
        self._subscribers.append(subscriber)
        subscriber(self._thresholds())

    def level_of(self, name: str) -> str:
        """Return the name of the level that applies to a logger."""
        name = KAFKA_NAMES.get(name, name)
        while name and name not in self._overrides:
            name = name.rpartition(".")[0]
        override = self._overrides.get(name or ROOT)
        return self._configured if override is None else override.level

    def set(self, name: str, level: str, *, duration_s: float) -> None:
        """Give a logger a level of its own, and reset it after `duration_s`."""
        name = KAFKA_NAMES.get(name, name)
        if (name, level) == (ROOT, self._configured):
            self.reset(ROOT)
            return
        if name in self._overrides:
            self._overrides[name].timer.cancel()
        loop = asyncio.get_running_loop()
        self._overrides[name] = _Override(level, loop.time() + duration_s, loop.call_later(duration_s, self.reset, name))
        self._publish()
        logger.warning("the log level of %s is %s for %g s", name, level, duration_s)

    def reset(self, name: str) -> None:
        """Let a logger inherit its level again. The root returns to the configured level."""
        name = KAFKA_NAMES.get(name, name)
        override = self._overrides.pop(name, None)
        if override is not None:
            override.timer.cancel()
            self._publish()
            logger.warning("the log level of %s has returned to %s", name, self.level_of(name))

    def report(self) -> LogLevelsReport:
        now = asyncio.get_running_loop().time()
        changed = {
            name: ChangedLogLevel(level=override.level, resets_in_s=max(0, round(override.ends_at - now)))
            for name, override in sorted(self._overrides.items())
        }
        return {"configured": self._configured, "changed": changed}

    def close(self) -> None:
        for override in self._overrides.values():
            override.timer.cancel()

    def _thresholds(self) -> Thresholds:
        own = {name: LEVELS[self.level_of(name)] for name in (TOP, *self._overrides) if name != ROOT}
        return own | dict.fromkeys(FIXED, min(logging.WARNING, LEVELS[self._configured]))

    def _publish(self) -> None:
        for subscriber in self._subscribers:
            subscriber(self._thresholds())
