"""The logic of the active controller: it turns requests and time into decisions. It has no I/O, clock or randomness.

    decide(request) -> Draft(image) -> brokers | topics | configs | isr | elections | reassignment -> ControllerResult

A controller lives while its node leads the quorum. It decides on a speculative image, which holds all that it decided itself and
which may not be committed yet. If a proposal fails, the controller is dropped, and a new one starts from the committed image.
"""

from collections.abc import Callable
from typing import assert_never
from uuid import UUID

from msgspec.structs import replace

from quorumlog.host.pausable import run_to_end
from quorumlog.host.ports import NEVER
from quorumlog.wire.errors import NOT_REPEATED
from quorumlog.wire.ids import NodeId

from . import brokers, elections, mirrors, pairs, remote_logs, reversals, topics
from .access import acls, credentials, quotas, tokens
from .access.requests import AlterCredentials, AlterQuotas, CreateAcls, DeleteAcls, DeleteTokens, PutToken
from .codec import decode_reply, encode_reply
from .configs import alter
from .configs.maintenance import decommissioned_nodes
from .draft import ControllerConfig, ControllerResult, Draft, Leftovers
from .full_disks import FullDisks
from .image import Image
from .links.broken import ReportLinks
from .links.groups import QuorumMembers
from .links.watch import LinkWatch
from .old_retention import convert_old_topics
from .probations import Probations, excluded_nodes
from .receipts import REPLY_BYTES_MAX, Origin, ReceiptRecord
from .recent_changes import TOO_OLD, StaleRequest
from .records import LevelRecord
from .replicas import handovers, isr, reassignment, state_copies
from .replicas.balancing import Balancer, Description, Progress
from .replicas.evacuation import Evacuation
from .replicas.requests import DescribeBalance, ReportLoads
from .requests import (
    AllocateProducerIds,
    AlterConfigs,
    AlterIsr,
    AlterReassignments,
    AnnounceStandby,
    BrokerHeartbeat,
    ClaimBucket,
    CreatePartitions,
    CreateTopics,
    DeleteTopics,
    Done,
    ElectLeaders,
    ExtendRemote,
    HandoverRequest,
    MirrorTopic,
    NoteCopied,
    PinSource,
    RegisterBroker,
    ReplaceTopic,
    Reply,
    ReportDamage,
    ReportMirrored,
    ReportSlowNode,
    Request,
    TrimRemote,
    TruncateTopic,
    Unpair,
    UnregisterBroker,
    UpdateLevel,
)
from .search import Search
from .sessions import Sessions
from .sweep import Sweep

__all__ = ["Controller", "ControllerConfig", "ControllerResult"]

UNKNOWN_QUORUM = QuorumMembers(controller=-1, voters=frozenset())  # no node is then avoided
CONVERSION_PAUSE_S = 10.0  # an old client that is creating a queue compares the settings with its own
CONVERSIONS_MAX = 100  # in one decision


class Controller:
    """The decision logic of the active controller, which turns requests and timeouts into metadata records and replies.

    `now` is in seconds and never decreases. Every unfenced broker begins with a full session timeout.
    """

    def __init__(self, image: Image, *, now: float, config: ControllerConfig, new_uuid: Callable[[], UUID]) -> None:
        self.image = image  # includes all decisions so far, committed or not
        self._config = config
        self._created_at = now  # as a deadline, it means at once
        self._new_uuid = new_uuid
        self._sessions = Sessions(
            (node for node, broker in image.brokers.items() if not broker.fenced), now, config.session_timeout_s
        )
        self._sweep = Sweep()
        self._sweep.begin(image, Leftovers(is_anywhere=True))  # the last controller may have left a failover incomplete
        self._sweep_at = now  # each `_at` is the time at which `tick` next runs that job, or NEVER
        self._evacuation = Evacuation()
        self._evacuate_at = now  # continue what the last controller has begun
        self._copies_at = now
        self._probations = Probations(image, now)
        self._exclude_at = now
        self._links = LinkWatch(image, now, session_timeout_s=config.session_timeout_s)
        self._links_at = now
        self._full_disks = FullDisks()
        self._balancer = Balancer()
        self._balance_at = now
        self._convert_at = now
        self._preferred: Search | None = None  # for partitions that their preferred replicas should lead
        self._preferred_moves = 0  # since the last pause of that search
        self._rebalance_at = now + config.leader_rebalance_interval_s if config.leader_rebalance_interval_s else NEVER

    def earlier_reply(self, origin: Origin) -> Reply | None:
        """Return the reply to a request that has a receipt, or None. Raises StaleRequest if the receipt may have been dropped."""
        receipt = self.image.receipts.find(origin)
        if receipt is None:
            if origin.seen_index < self.image.receipts.complete_from:
                raise StaleRequest(TOO_OLD)
            return None
        if not receipt.reply:
            raise StaleRequest(f"the result of the request was too large to keep; {NOT_REPEATED}")
        return decode_reply(receipt.reply)

    def decide(self, request: Request, now: float, origin: Origin | None = None) -> ControllerResult:
        """Decide on a request, and return the records to log and the reply. With `origin`, a change gets a receipt.

        Raises ClusterError to refuse the request as a whole. The image is then unchanged.
        """
        self._sessions.extend_after_pause(now)
        self._full_disks.check_room_for(request, self.image)
        draft = self._new_draft()
        reply = self._answer(draft, request, now)
        if decommissioned_nodes(draft.image) != decommissioned_nodes(self.image):
            self._evacuate_at = now
        if draft.image.replica_index.moving is not self.image.replica_index.moving:  # a move may have ended
            self._evacuate_at = now if self._evacuate_at != NEVER else NEVER
            self._balance_at = now if self._balance_at != NEVER else NEVER
        if draft.image.brokers is not self.image.brokers or draft.image.broker_configs is not self.image.broker_configs:
            self._copies_at = now
        if draft.image.broker_configs is not self.image.broker_configs:
            self._balance_at = now
        if _may_have_old_topics(draft.image, before=self.image):
            self._convert_at = min(self._convert_at, now + CONVERSION_PAUSE_S)
        if self._exclude_at == NEVER and excluded_nodes(draft.image):
            self._exclude_at = now
        if origin is not None and draft.records:
            encoded = encode_reply(reply)
            kept = encoded if len(encoded) <= REPLY_BYTES_MAX else b""
            draft.add(ReceiptRecord(origin.node_id, origin.request_id, origin.seen_index, kept))
        return self._take(draft, reply)

    def on_process_gone(self, node_id: NodeId, now: float, *, is_restarting: bool = False) -> ControllerResult:
        """Fence a broker whose process is dead, without waiting for its session timeout.

        Call it when the broker's connection has dropped and its port refuses a new one. `is_restarting` says that the
        controller's own broker has yet to register, so that all nodes may have failed.
        """
        self._sessions.extend_after_pause(now)
        draft = self._new_draft()
        brokers.fence_dead(draft, self._sessions, node_id, is_restarting=is_restarting)
        return self._take(draft, Done())

    def continue_sweep(self) -> ControllerResult:
        """Decide the next part of a change that is too large for one decision, such as a failover.

        Call it when the previous part is committed. If the decision has no records, nothing is left, or `tick` continues.
        """
        draft = self._new_draft()
        self._decide_part(draft)
        if self._probations.has_more_to_exclude and not draft.records:
            self._probations.exclude(draft)
        if self._links.has_more_to_move and not draft.records:
            self._links.move_leaders(draft)
        return self._take(draft, Done())

    def describe_balance(self) -> Description:
        """Return the steps that compute the reply to DescribeBalance for the present image. Decisions may come in between."""
        return self._balancer.describe(self.image, self._config)

    @property
    def successor(self) -> NodeId | None:
        """The voter that should replace this controller because of broken links, or None. A `tick` can change it."""
        return self._links.successor

    def tick(self, now: float, quorum: QuorumMembers = UNKNOWN_QUORUM) -> ControllerResult:
        """Run the jobs that are due: fence silent brokers, end probations, avoid broken links, move leaders and replicas.

        Call it at `next_deadline`.
        """
        self._sessions.extend_after_pause(now)
        draft = self._new_draft()
        if silent := self._sessions.expired(now):
            brokers.fence(draft, self._sessions, *silent)
        if now >= self._sweep_at:
            self._decide_part(draft)
        self._probations.end_expired(draft, now)
        if now >= self._exclude_at:
            self._probations.exclude(draft)
            self._exclude_at = now + self._search_pause_s(is_needed=bool(excluded_nodes(draft.image)))
        if now >= self._links_at:
            self._links.review(draft, quorum, now)
            self._links_at = now + self._search_pause_s(is_needed=not self._links.is_idle)
        if now >= self._rebalance_at:
            self._rebalance_at = now + self._rebalance_leaders(draft)
        if now >= self._evacuate_at:
            self._evacuate_at = now + self._evacuate(draft)
        if now >= self._copies_at:
            self._copies_at = now + self._config.moves_idle_s if state_copies.add_missing_replicas(draft) else NEVER
        if now >= self._balance_at:
            self._balance_at = now + self._balance(draft, now)
        if now >= self._convert_at:
            self._convert_at = now if convert_old_topics(draft, CONVERSIONS_MAX) else NEVER
        return self._take(draft, Done())

    def _decide_part(self, draft: Draft) -> None:
        """Add the next part of the sweep. Its commit causes the next one; if it is empty and more is left, the timer must."""
        record_count = len(draft.records)
        self._sweep.decide_part(draft)
        self._sweep_at = self._created_at if len(draft.records) == record_count and not self._sweep.is_done else NEVER

    def _rebalance_leaders(self, draft: Draft) -> float:
        """Give some partitions back to their preferred replicas, and then spread the leaders. Return the seconds to pause."""
        config = self._config
        if not self._balancer.is_spreading_leaders:
            self._preferred = self._preferred or Search(draft.image)
            partitions = self._preferred.next_partitions(draft.image, config.visits_at_once_max)
            self._preferred_moves += elections.move_to_preferred(
                draft, partitions, config.leader_moves_max - self._preferred_moves
            )
            if self._preferred_moves == config.leader_moves_max:
                self._preferred_moves = 0
                return config.leader_moves_pause_s
            if not self._preferred.is_done:
                return 0.0
            self._preferred = None
            self._preferred_moves = 0
        self._balancer.spread_leaders(draft)
        return 0.0 if self._balancer.is_spreading_leaders else config.leader_rebalance_interval_s

    def _evacuate(self, draft: Draft) -> float:
        """Begin moves away from decommissioned nodes, and return the seconds to pause unless a move ends."""
        is_busy = self._evacuation.continue_moves(draft)
        if not decommissioned_nodes(draft.image):
            return NEVER
        if self._evacuation.is_interrupted:
            return 0.0
        return self._config.moves_pause_s if is_busy else self._config.moves_idle_s

    def _balance(self, draft: Draft, now: float) -> float:
        """Continue the balancer's round, and return the seconds to pause unless a move ends."""
        progress = self._balancer.continue_round(draft, now)
        match progress:
            case Progress.OFF:
                return NEVER
            case Progress.PLANNING:
                return 0.0
            case Progress.MOVING:
                return self._config.moves_pause_s * self._balancer.pause_factor
            case Progress.IDLE:
                return self._config.moves_idle_s * self._balancer.pause_factor
            case _:
                assert_never(progress)

    def _search_pause_s(self, *, is_needed: bool) -> float:
        """Return the seconds before the next search among the partitions of slow nodes, or of the ends of broken links."""
        # Those can be most partitions of the cluster: in a large one, the search must not occupy the controller.
        return self._config.moves_pause_s * (1 + self.image.replica_index.partition_count / 10_000) if is_needed else NEVER

    def next_deadline(self) -> float:
        """Return the time at which `tick` must be called next. A request or a part of a sweep can change it."""
        return min(self._sessions.next_deadline(), self._probations.next_deadline(self.image), self.next_job_at())

    def next_job_at(self) -> float:
        """Return `next_deadline` without the ends of sessions and probations. Its cost does not depend on the cluster."""
        moves_at = min(self._rebalance_at, self._evacuate_at, self._copies_at, self._balance_at)
        return min(self._sweep_at, self._exclude_at, self._links_at, moves_at, self._convert_at)

    def _note_links(self, report: ReportLinks, now: float) -> None:
        self._links.report(self.image, report, now)
        if self._links_at == NEVER and not self._links.is_idle:
            self._links_at = now

    def _new_draft(self) -> Draft:
        """Begin a decision. If the metadata has a level at which no node runs, the decision first raises it."""
        draft = Draft(self.image, self._config)
        if self.image.level < self._config.levels.least:
            draft.add(LevelRecord(self._config.levels.least))
        return draft

    def _take(self, draft: Draft, reply: Reply) -> ControllerResult:
        """Adopt the draft's image, start a sweep if the draft has left elections undone, and return its decision."""
        self.image = draft.image
        self._sweep.begin(draft.image, draft.leftovers)
        self._balancer.on_decision(draft.image, draft.records)
        return ControllerResult(tuple(draft.records), reply)

    def _answer(self, draft: Draft, request: Request, now: float) -> Reply:
        """Dispatch a request to the function that decides on it."""
        match request:
            case RegisterBroker():
                return brokers.register(draft, self._sessions, request, now)
            case BrokerHeartbeat():
                self._probations.note_heartbeat(request, now, session_timeout_s=self._config.session_timeout_s)
                self._note_links(ReportLinks(request.node_id, request.broken_links), now)
                reply = brokers.heartbeat(draft, self._sessions, request, now)
                self._full_disks.note_heartbeat(request)
                return replace(reply, are_all_disks_low=self._full_disks.are_all_low(draft.image))
            case UnregisterBroker():
                return brokers.unregister(draft, self._sessions, request)
            case UpdateLevel():
                return brokers.update_level(draft, self._sessions, request)
            case AllocateProducerIds():
                return brokers.allocate_producer_ids(draft, request)
            case CreateTopics():
                return topics.create_topics(draft, request, self._new_uuid)
            case DeleteTopics():
                return topics.delete_topics(draft, request)
            case CreatePartitions():
                return topics.create_partitions(draft, request)
            case AlterConfigs():
                return alter.alter_configs(draft, request)
            case AlterIsr():
                return isr.alter_isr(draft, request)
            case ReportDamage() if request.is_full:
                return isr.replace_full_leader(draft, request, self._full_disks)
            case ReportDamage():
                return isr.report_damage(draft, request)
            case HandoverRequest():
                return handovers.hand_over(draft, request)
            case ReportSlowNode():
                return self._probations.report(draft, request, now)
            case ReportLinks():
                self._note_links(request, now)
                return Done()
            case ElectLeaders():
                return elections.elect_leaders(draft, request)
            case AlterReassignments():
                return reassignment.alter_reassignments(draft, request)
            case ClaimBucket() | ExtendRemote() | TrimRemote():
                return remote_logs.decide(draft, request)
            case MirrorTopic():
                return mirrors.mirror_topic(draft, request, self._new_uuid)
            case ReportMirrored():
                return mirrors.on_report(draft, request)
            case NoteCopied():
                return mirrors.note_copied(draft, request)
            case PinSource():
                return mirrors.pin_source(draft, request)
            case AnnounceStandby():
                return pairs.on_announcement(draft, request)
            case Unpair():
                return pairs.unpair(draft, request)
            case TruncateTopic():
                return reversals.truncate_topic(draft, request)
            case ReplaceTopic():
                return reversals.replace_topic(draft, request, self._new_uuid)
            case ReportLoads():
                return self._balancer.report(draft, request)
            case DescribeBalance():
                return run_to_end(self.describe_balance())
            case CreateAcls():
                return acls.create_acls(draft, request)
            case DeleteAcls():
                return acls.delete_acls(draft, request)
            case AlterCredentials():
                return credentials.alter_credentials(draft, request)
            case AlterQuotas():
                return quotas.alter_quotas(draft, request)
            case PutToken():
                return tokens.put_token(draft, request)
            case DeleteTokens():
                return tokens.delete_tokens(draft, request)
            case _:
                assert_never(request)


def _may_have_old_topics(image: Image, *, before: Image) -> bool:
    """Return whether a decision has changed something that `convert_old_topics` looks at."""
    has_new_settings = image.topic_configs is not before.topic_configs or image.group_configs is not before.group_configs
    return has_new_settings or len(image.mirrored) < len(before.mirrored)
