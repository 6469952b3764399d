"""Makes all nodes upload what they have committed to the bucket, and waits for it: `Admin.logs.flush`."""

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from uuid import uuid4

from quorumlog.host.waiting import attempts
from quorumlog.wire.flushes import FlushState

from .errors import AdminError
from .observer import Observer
from .waiting import Stalled
from .wording import join_limited

CHECK_S, NOTICE_S = 0.1, 2.0
Step = Callable[[str], Mapping[int, FlushState | None]]  # continues the flush with this id on the nodes that respond


@dataclass(frozen=True, slots=True)
class Flushed:
    """The result of a flush to the bucket, with the number of partitions that were uploaded.

    `other_topics` are neither tiered nor compacted, so the bucket has only their settings.
    """

    partitions: int
    other_topics: list[str]


def flush(step: Step, observer: Observer, timeout_s: float) -> Flushed:
    """Make all nodes upload their committed data to the bucket, and wait until they have.

    This takes two flushes. The second completes the transactions that ended during the first: otherwise a restore would end
    before their markers.
    """
    deadline = time.monotonic() + timeout_s
    _flush_once(step, observer, deadline)
    states = _flush_once(step, observer, deadline)
    if off := sorted(name for state in states for name in state["switched_off"]):
        raise AdminError(f"the bucket lacks records of partitions with remote.log.copy.disable=true: {join_limited(off)}")
    return Flushed(sum(states[0]["topics"].values()), states[0]["other_topics"])


def _flush_once(step: Step, observer: Observer, deadline: float) -> list[FlushState]:
    """Start one flush, poll until no upload is missing, and return the final state of each node."""
    flush_id = uuid4().hex
    notice_at = time.monotonic() + NOTICE_S
    for _ in attempts(deadline - time.monotonic(), pause_s=CHECK_S):
        responses = step(flush_id)
        states = {node: state for node, state in responses.items() if state is not None}
        if responses and not states:
            raise AdminError("the nodes have no remote_storage_url, or their version cannot flush")
        lacks = _missing_uploads(states)
        if not lacks:
            return list(states.values())
        if time.monotonic() >= notice_at:
            notice_at = time.monotonic() + NOTICE_S
            observer.notify(f"{len(lacks)} left; {lacks[0]}")
    raise Stalled(f"the bucket is not complete: {join_limited(lacks, separator='; ')}")


def _missing_uploads(states: Mapping[int, FlushState]) -> list[str]:
    """Return a sentence for each node that has failed, and for each upload that is still missing."""
    if not states:
        return ["no node responds"]
    causes = {f"node {node}": state["error"] for node, state in sorted(states.items()) if state["error"]}
    causes |= {name: cause for state in states.values() for name, cause in state["waiting"].items()}
    named = {*causes, *(name for state in states.values() for name in (*state["saved"], *state["switched_off"]))}
    topics = {topic for state in states.values() for topic in state["topics"].items()}
    expected = {f"{topic}-{number}" for topic, count in topics for number in range(count)}
    causes |= dict.fromkeys(sorted(expected - named), "no leader uploads it")
    return [f"{name}: {cause}" for name, cause in causes.items()]
