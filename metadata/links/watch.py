"""Collects the nodes' reports of broken links, and decides which of them count.

    a node reports a link -> both ends still run half a session timeout later -> the link is in the metadata
    -> `groups.py` chooses the nodes to avoid -> `leaders.py` moves leaders, and shrinks ISRs
    the link is reported no more, or one end falls silent -> it leaves the metadata

A dead node is unreachable, too. Its links never count, because it is not heard after the report.
"""

from collections import Counter
from dataclasses import dataclass, replace
from itertools import groupby
from operator import itemgetter

from quorumlog.wire.ids import NodeId

from ..draft import Draft
from ..image import Image
from .broken import BrokenLink, Links, LinksRecord, ReportLinks
from .groups import Arrangement, Demand, QuorumMembers, arrange
from .leaders import lead_around_broken_links

LINKS_MAX = 2_000  # in the metadata, so that they fit into one entry of its log
GAP_S = 1.0  # twice the interval of forwarded reports
SILENT_S = 3.0  # after this time and a session timeout, a report is no longer valid, and a node does not count as running


@dataclass(slots=True)
class _Reported:
    """A broken link, with the times of its first and its last report."""

    link: BrokenLink
    first_at: float
    last_at: float
    is_confirmed: bool = False  # it has been reported for long enough while its target ran


@dataclass(slots=True)
class _Heard:
    """The last period in which a node has sent heartbeats or reports without a long gap."""

    first_at: float
    last_at: float


class LinkWatch:
    """The part of the controller that knows the broken links, and works around them.

    Its times are in memory only. A new controller believes the links in the metadata until their reports are overdue.
    """

    def __init__(self, image: Image, now: float, *, session_timeout_s: float) -> None:
        self._confirmed_after_s = session_timeout_s / 2
        self._valid_s = session_timeout_s + SILENT_S
        self._gap_max_s = max(session_timeout_s, GAP_S)
        self._reported = {(link.source, link.target): _Reported(link, now, now, is_confirmed=True) for link in image.links.broken}
        self._heard = {node: _Heard(now, now) for ends in self._reported for node in ends}
        self._links = image.links  # as of the last review
        self._arranged_for: object = None  # the inputs of `_arrangement`
        self._arrangement = Arrangement()
        self.has_more_to_move = False  # the last decision reached the limit of changes

    @property
    def is_idle(self) -> bool:
        """Whether no link is reported, so that `review` has nothing to do until the next report."""
        return not self._reported

    @property
    def successor(self) -> NodeId | None:
        """The voter that should replace this controller, because it reaches nodes that partitions need."""
        return self._arrangement.successor

    def _note_running(self, node_id: NodeId, now: float) -> None:
        heard = self._heard.get(node_id)
        if heard is None or now - heard.last_at > self._gap_max_s:
            self._heard[node_id] = _Heard(now, now)
        else:
            heard.last_at = now

    def report(self, image: Image, request: ReportLinks, now: float) -> None:
        """Replace the links that one node has reported as broken, and note that it runs."""
        source = request.node_id
        if source not in image.brokers:
            return
        self._note_running(source, now)
        earlier = {ends: self._reported.pop(ends) for ends in list(self._reported) if ends[0] == source}
        for link in request.broken:
            if link.source == source != link.target and self._runs(link.target, now):
                ends = source, link.target
                self._reported[ends] = self._repeated(earlier[ends], link, now) if ends in earlier else _Reported(link, now, now)

    def _repeated(self, earlier: _Reported, link: BrokenLink, now: float) -> _Reported:
        """Return the state of a link after a further report.

        It keeps its first cause, so that changing error messages do not fill the metadata log.
        """
        heard = self._heard[link.target]
        has_run_meanwhile = heard.last_at - max(heard.first_at, earlier.first_at) >= self._confirmed_after_s
        return _Reported(
            replace(link, cause=earlier.link.cause), earlier.first_at, now, earlier.is_confirmed or has_run_meanwhile
        )

    def review(self, draft: Draft, quorum: QuorumMembers, now: float) -> None:
        """Update the broken links in the metadata, and move leaders away from them.

        Call it repeatedly until `is_idle`, because reports expire, leaders change, and partitions are created.
        """
        self._forget_outdated(draft.image, now)
        broken = tuple(reported.link for _, reported in sorted(self._reported.items()) if reported.is_confirmed)[:LINKS_MAX]
        self._rearrange(draft, broken, quorum)
        links = Links(broken, self._arrangement.avoided)
        if links != draft.image.links:
            draft.add(LinksRecord(links))
        draft.leftovers.is_anywhere |= links != self._links  # a sweep ends the reassignments that have waited for a link
        self._links = links
        self.move_leaders(draft)

    def move_leaders(self, draft: Draft) -> None:
        """Change the next partitions that broken links affect."""
        self.has_more_to_move = bool(draft.image.links.broken) and lead_around_broken_links(draft)

    def _runs(self, node_id: NodeId, now: float) -> bool:
        return node_id in self._heard and now - self._heard[node_id].last_at < self._valid_s

    def _forget_outdated(self, image: Image, now: float) -> None:
        """Forget the links that are not reported any more, or that lead to a node that is gone."""
        self._reported = {
            (source, target): reported
            for (source, target), reported in self._reported.items()
            if now - reported.last_at < self._valid_s and self._runs(target, now)
            if source in image.brokers and target in image.brokers
        }

    def _rearrange(self, draft: Draft, broken: tuple[BrokenLink, ...], quorum: QuorumMembers) -> None:
        """Choose the avoided nodes and the controller again, if the links, the nodes or the voters have changed."""
        ends = {node for link in broken for node in (link.source, link.target)}  # they run, even if this controller fences them
        racks = {
            node: broker.rack for node, broker in draft.image.brokers.items() if draft.is_active_broker(node) or node in ends
        }
        inputs = [(link.source, link.target) for link in broken], racks, quorum
        if self._arranged_for == inputs:
            return
        self._arranged_for = inputs
        self._arrangement = (
            arrange(racks, broken, quorum, _demands(draft, ends), draft.image.links.avoided) if broken else Arrangement()
        )


def _demands(draft: Draft, ends: set[NodeId]) -> Counter[Demand]:
    """Count the partitions on the ends of broken links by what they need to commit. The others work in any arrangement."""
    demands: Counter[Demand] = Counter()
    for name, partitions in groupby(draft.partitions_on(*ends), itemgetter(0)):
        states = [state for _, state in partitions]
        examples = {state.replicas: state for state in states}
        for replicas, count in Counter(state.replicas for state in states).items():
            demands[Demand(frozenset(replicas), draft.min_isr(name, examples[replicas]))] += count
    return demands
