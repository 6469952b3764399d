"""Warns of background work that makes no progress: compaction, retention and uploads."""

from collections.abc import Iterable, Mapping

import msgspec

from quorumlog.admin.client import Admin
from quorumlog.admin.node_states import node_states
from quorumlog.admin.units import age
from quorumlog.admin.wording import join_limited
from quorumlog.wire import reports

UPLOAD_WAIT_S = 1800  # beyond remote_upload_interval_ms


def stalled_work_warnings(admin: Admin, nodes: Iterable[int]) -> list[str]:
    """Return a warning for each node and kind of work that has stalled logs, with the cause for the first one."""
    logs_by_work: dict[tuple[int, str], list[reports.StalledWork]] = {}
    for node, report in node_states(admin, nodes, reports.STALLED_WORK.name).items():
        for log in msgspec.convert(report, list[reports.StalledWork]):
            logs_by_work.setdefault((node, log.work), []).append(log)
    warnings = []
    for (node, work), logs in logs_by_work.items():
        names = join_limited([f"{log.topic}-{log.partition}" for log in logs])
        warnings.append(f"on node {node}, the {work} of {names} makes no progress: {logs[0].problem}")
    return warnings


def late_upload_warnings(stores: Mapping[int, reports.ObjectStoreReport]) -> list[str]:
    """Return a warning for each node whose uploads are far behind, although no request to the object store fails."""
    return [
        f"on node {node}, records have waited for their upload for {age(store['lag_ms'] / 1000)}; `quorumlog disk usage` shows "
        "the topics. The store may be too slow, or a transaction may be open"
        for node, store in stores.items()
        if not store["error"] and store["lag_ms"] - store.get("interval_ms", 0) > UPLOAD_WAIT_S * 1000
    ]
