"""Reports the use of each limit on a node's memory and files, in one table for the metrics and for `cluster health`.

`config/budgets.py` derives the limits. Each one is enforced by its owner, and is named after the setting that changes it.
"""

import asyncio
from collections.abc import Callable, Iterator
from typing import NamedTuple

from quorumlog.partitions.budgets import StorageBudgets, StorageLimit
from quorumlog.wire.findings import THIS_NODE, Check, NodeFinding

from .config import NodeConfig
from .coordination.memory_limit import WARNING_FRACTION, MemoryLimit
from .features.shares.sessions import ShareSessions
from .kafka import fetch_sessions, last_fetches
from .kafka.clients import ClientConnections
from .kafka.fetch_sessions import FetchSessions
from .kafka.last_fetches import LastFetches
from .replication.waits import ReadWaits

EXHAUSTED_FOR_S = 60.0  # after a client has last noticed the limit
MEMORY_WARNING_FRACTION = 0.8  # of `memory_bytes`


class LimitUsage(NamedTuple):
    """The present use of one limit on the node's memory or files."""

    setting: str
    used: int
    limit: int
    effect: str  # what clients notice now; "" unless the limit is exhausted
    is_forecast: bool = False  # the limit is not reached yet, and `effect` is what will happen


class Budgets:
    """Collects the use of each limit from the part that enforces it. The node owns it."""

    def __init__(
        self,
        config: NodeConfig,
        clients: ClientConnections,
        sessions: FetchSessions,
        last: LastFetches,
        share_sessions: ShareSessions,
        storage: StorageBudgets,
        used_memory_bytes: Callable[[], int],
        *,
        groups: MemoryLimit,
        transactional_ids: MemoryLimit,
    ) -> None:
        self._config = config
        self._clients = clients
        self._fetch_sessions = sessions
        self._last_fetches = last
        self._share_sessions = share_sessions
        self._storage = storage
        self._groups = groups
        self._transactional_ids = transactional_ids
        self._used_memory_bytes = used_memory_bytes
        self._now = asyncio.get_running_loop().time

    def usages(self) -> list[LimitUsage]:
        """Return the use of all limits. Safe to call from the thread that collects the metrics."""
        clients = self._clients
        requests = clients.requests
        responses = clients.responses
        share_sessions = self._share_sessions
        session_bytes = self._fetch_sessions.partition_count * fetch_sessions.PARTITION_BYTES
        session_bytes += self._last_fetches.partition_count * last_fetches.PARTITION_BYTES
        return [
            self._whole_memory(),
            LimitUsage(
                "request_bytes_total_max",
                requests.bytes,
                requests.bytes_max,
                self._if_recent(requests.waited_at, "producers wait"),
            ),
            LimitUsage(
                "response_bytes_total_max",
                responses.bytes,
                responses.bytes_max,
                self._if_recent(responses.waited_at, "consumers wait"),
            ),
            LimitUsage(
                "waiting_fetch_bytes_total_max",
                clients.waiting_fetches.bytes,
                clients.waiting_fetches.bytes_max,
                self._if_recent(clients.waiting_fetches.throttled_at, "consumers of many partitions are throttled"),
            ),
            _of_coordinator(self._groups, "groups"),
            _of_coordinator(self._transactional_ids, "transactional ids"),
            _of_storage("event_id_bytes_total_max", self._storage.event_ids, "deduplication reads from the disk, and is slower"),
            _of_storage("producer_bytes_total_max", self._storage.producers, "idempotent producers are slower"),
            _of_storage("segment_files_open_max", self._storage.files, "files are often opened again, which costs CPU time"),
            LimitUsage("fetch_session_bytes_total_max", session_bytes, self._config.fetch_session_bytes_total_max, ""),
            LimitUsage(
                "group_share_max_share_sessions",
                len(share_sessions),
                share_sessions.sessions_max,
                self._if_recent(share_sessions.full_at, "some workers and share consumers get no records"),
            ),
            LimitUsage(
                "connections_max",
                len(clients.connections),
                clients.limits.connections_max,
                self._if_recent(clients.full_at, "new connections are refused"),
            ),
        ]

    def findings(self) -> Iterator[NodeFinding]:
        """Yield a finding for each limit that clients have noticed within the last minute, or soon will."""
        for usage in self.usages():
            if usage.effect:
                extent = f"{100 * usage.used // usage.limit} % of" if usage.is_forecast else "up"
                yield Check.EXHAUSTED_LIMIT.finding(
                    f"{THIS_NODE} has used {extent} {usage.setting} ({usage.limit:,}), so {usage.effect}; "
                    "give it more memory or files, or raise that setting"
                )

    def _whole_memory(self) -> LimitUsage:
        """Return the memory of the process, which also holds what has no limit of its own, such as partitions."""
        used, limit = self._used_memory_bytes(), self._config.memory_bytes
        is_nearly_full = 0 < limit * MEMORY_WARNING_FRACTION <= used
        return LimitUsage("memory_bytes", used, limit, "the system may soon kill it" if is_nearly_full else "")

    def _if_recent(self, noticed_at: float, effect: str) -> str:
        return effect if self._now() - noticed_at < EXHAUSTED_FOR_S else ""


def _of_storage(setting: str, limit: StorageLimit, effect: str) -> LimitUsage:
    return LimitUsage(setting, limit.used, limit.maximum, effect if limit.is_exhausted else "")


def _of_coordinator(memory: MemoryLimit, names: str) -> LimitUsage:
    used = memory.used_bytes()
    if used < WARNING_FRACTION * memory.bytes_max:
        return LimitUsage(memory.setting, used, memory.bytes_max, "")
    is_forecast = used < memory.bytes_max
    effect = f"new {names} {'will soon be' if is_forecast else 'are'} refused; {memory.remedy}"
    return LimitUsage(memory.setting, used, memory.bytes_max, effect, is_forecast)


def fetch_caches(
    config: NodeConfig, reads: ReadWaits, random_int: Callable[[int, int], int]
) -> tuple[FetchSessions, LastFetches]:
    """Create the caches for consumers with and without fetch sessions, which divide their limit two to one."""
    third_bytes = config.fetch_session_bytes_total_max // 3
    session_partitions_max = 2 * third_bytes // fetch_sessions.PARTITION_BYTES
    return (
        FetchSessions(reads, random_int, sessions_max=config.fetch_sessions_max, partitions_max=session_partitions_max),
        LastFetches(reads, partitions_max=third_bytes // last_fetches.PARTITION_BYTES),
    )
