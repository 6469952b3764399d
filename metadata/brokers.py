"""The controller's decisions about brokers: registration, heartbeats, fencing, the cluster's level, and producer ids."""

from collections.abc import Callable

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import BrokerEpoch, NodeId
from quorumlog.wire.levels import FEATURE

from . import elections, records
from .configs.maintenance import without_node
from .configs.topic import MIN_INSYNC_REPLICAS, TOPIC_SETTINGS
from .draft import Draft
from .image import CLUSTER_DEFAULT, FIRST_BROKER_EPOCH, NO_LEADER, Broker
from .records import BrokerChange, ConfigRecord, LevelRecord, ProducerIds, ResourceKind
from .requests import (
    NOT_YET,
    PRODUCER_ID_BLOCK,
    AllocateProducerIds,
    AllocateProducerIdsReply,
    BrokerHeartbeat,
    BrokerHeartbeatReply,
    Done,
    RegisterBroker,
    RegisterBrokerReply,
    UnregisterBroker,
    UpdateLevel,
)
from .sessions import Sessions


def register(draft: Draft, sessions: Sessions, request: RegisterBroker, now: float) -> RegisterBrokerReply:
    """Register a broker process that has started. It stays fenced until it has caught up with the metadata log.

    Raises DUPLICATE_BROKER_REGISTRATION, and UNSUPPORTED_VERSION if the node does not support the cluster's level.
    """
    if request.node_id < 0:
        raise ClusterError(ErrorCode.invalid_request, f"the node id must be at least 0, not {request.node_id}")
    old = draft.image.brokers.get(request.node_id)
    has_its_disk = old is not None and old.storage_id == request.storage_id
    if not has_its_disk and sessions.is_alive(request.node_id, now):
        raise ClusterError(
            ErrorCode.duplicate_broker_registration,
            f"node id {request.node_id} belongs to a live broker with another disk (storage id {old and old.storage_id}, "
            f"not {request.storage_id})",
        )
    # Noted even if the node is refused below: no live broker has this id, so these are the levels of what runs there now.
    sessions.levels[request.node_id] = request.levels
    if draft.image.level not in request.levels:
        raise ClusterError(
            ErrorCode.unsupported_version,
            f"the cluster has level {draft.image.level} of {FEATURE}, and node {request.node_id} supports {request.levels}: "
            "start another version of quorumlog there",
        )
    if old is not None and (old.incarnation_id, old.storage_id) == (request.incarnation_id, request.storage_id):
        return RegisterBrokerReply(old.broker_epoch)
    if has_its_disk and draft.image.is_live(request.node_id) and not sessions.has_heard_all:
        # All nodes may have failed. If this one left the ISRs now, the others could be dead, and yet be the only eligible ones.
        sessions.restarted.add(request.node_id)
        return RegisterBrokerReply(NOT_YET)
    if has_its_disk and sessions.restarted and sessions.has_heard_all:
        fence(draft, sessions, request.node_id)  # together with those that have waited
    sessions.end(request.node_id)
    newest_level = min(draft.config.levels.most, request.levels.most)
    if draft.image.next_broker_epoch == FIRST_BROKER_EPOCH and newest_level > draft.image.level:
        draft.add(LevelRecord(newest_level))  # a new cluster uses the newest formats
    _record_default_min_isr(draft)
    # Same disk, new incarnation: the storage lock proves that the old process is gone, and its flushed records are there.
    # Any other disk, including that of an unknown broker, may lack all records that its replicas have acknowledged.
    return _replace_process(
        draft, sessions, request, elections.remove_from_isrs if has_its_disk else elections.remove_from_isrs_and_elrs
    )


def _replace_process(
    draft: Draft, sessions: Sessions, request: RegisterBroker, release: Callable[[Draft, NodeId], None]
) -> RegisterBrokerReply:
    """Take the previous process of a broker out of its partitions with `release`, and register the new process.

    If `release` needs several decisions, the reply is NOT_YET and the broker repeats its request. The registration is logged only
    with the last part, because a node that sees its registration takes the roles that the image gives it.
    """
    epoch = draft.image.next_broker_epoch
    trial = Draft(draft.image, draft.config)
    trial.add(_registration(request, epoch))
    release(trial, request.node_id)
    if trial.leftovers.failing:
        fence(draft, sessions, request.node_id)
        release(draft, request.node_id)
        return RegisterBrokerReply(NOT_YET)
    draft.add_all(trial.records)
    return RegisterBrokerReply(epoch)


def _registration(request: RegisterBroker, epoch: BrokerEpoch) -> records.BrokerRecord:
    return records.BrokerRecord(
        node_id=request.node_id,
        broker_epoch=epoch,
        incarnation_id=request.incarnation_id,
        storage_id=request.storage_id,
        kafka=request.kafka,
        peer=request.peer,
        rack=request.rack,
        fenced=True,
        in_shutdown=False,
        listeners=request.listeners,
        host=request.host,
    )


def _record_default_min_isr(draft: Draft) -> None:
    """Record this controller's static `min.insync.replicas` as the cluster's default, unless there is one already.

    The controller and the leaders must agree on the value, even if the nodes' static configurations differ (KIP-966). So it is
    recorded before there is any broker that could hold a partition.
    """
    if MIN_INSYNC_REPLICAS not in draft.image.broker_configs.get(CLUSTER_DEFAULT, {}):
        value = draft.config.broker_defaults.get(MIN_INSYNC_REPLICAS, TOPIC_SETTINGS[MIN_INSYNC_REPLICAS].default)
        draft.add(ConfigRecord(ResourceKind.BROKER, CLUSTER_DEFAULT, MIN_INSYNC_REPLICAS, value))


def heartbeat(draft: Draft, sessions: Sessions, request: BrokerHeartbeat, now: float) -> BrokerHeartbeatReply:
    """Renew a broker's session. Unfence the broker once it has caught up, or begin its shutdown if it requests that.

    Raises BROKER_ID_NOT_REGISTERED or STALE_BROKER_EPOCH.
    """
    broker = draft.require_broker(request.node_id, request.broker_epoch)
    sessions.levels[request.node_id] = request.levels
    if request.want_shutdown and not broker.in_shutdown:
        _change(draft, broker, fenced=broker.fenced, in_shutdown=True)
        elections.remove_from_isrs(draft, broker.node_id)
    elif broker.fenced and request.caught_up and not broker.in_shutdown:
        _change(draft, broker, fenced=False, in_shutdown=False)
        elections.elect_missing_leaders_on(draft, broker.node_id)
    broker = draft.image.brokers[broker.node_id]
    if not broker.fenced:
        sessions.refresh(broker.node_id, now)
    may_shut_down = broker.in_shutdown and not _is_needed(draft, broker.node_id)
    return BrokerHeartbeatReply(fenced=broker.fenced, may_shut_down=may_shut_down)


def _change(draft: Draft, broker: Broker, *, fenced: bool, in_shutdown: bool) -> None:
    """Add a record that sets whether the broker is fenced and whether it is shutting down."""
    draft.add(BrokerChange(broker.node_id, broker.broker_epoch, fenced=fenced, in_shutdown=in_shutdown))


def _is_needed(draft: Draft, node_id: NodeId) -> bool:
    """Return whether the broker is in the ISR of a partition that has a leader: it leads, or the leader waits for it."""
    return any(node_id in state.isr and state.leader != NO_LEADER for _, state in draft.partitions_on(node_id))


def fence(draft: Draft, sessions: Sessions, *node_ids: NodeId) -> None:
    """End the sessions of silent or stopped brokers, fence them, and elect other leaders for their partitions.

    The brokers leave each ISR together, so all of them stay eligible if too few members remain. Restarted brokers that wait to
    register leave with them, once no other broker's fate is open. A broker that is already fenced causes no records.
    """
    for node_id in node_ids:
        sessions.end(node_id)
    restarted = sorted(sessions.restarted) if sessions.has_heard_all else []
    for node_id in restarted:
        sessions.end(node_id)
    unfenced = sorted(node_id for node_id in (*node_ids, *restarted) if draft.image.is_live(node_id))
    for node_id in unfenced:
        broker = draft.image.brokers[node_id]
        _change(draft, broker, fenced=True, in_shutdown=broker.in_shutdown)
    if unfenced:
        elections.remove_from_isrs(draft, *unfenced)


def fence_dead(draft: Draft, sessions: Sessions, node_id: NodeId, *, is_restarting: bool) -> None:
    """Fence a broker whose process has ended. If all nodes may have failed, it waits for the others, as a restarted one does.

    Otherwise it would leave the ISRs alone, and lose its eligibility only because its machine boots a little later.
    """
    may_be_outage = is_restarting or sessions.restarted
    if may_be_outage and draft.image.is_live(node_id):
        sessions.restarted.add(node_id)
        if not sessions.has_heard_all:
            return
    fence(draft, sessions, node_id)


def unregister(draft: Draft, sessions: Sessions, request: UnregisterBroker) -> Done:
    """Fence a broker and remove it from the cluster. Raises BROKER_ID_NOT_REGISTERED."""
    broker = draft.image.brokers.get(request.node_id)
    if broker is None:
        raise ClusterError(ErrorCode.broker_id_not_registered, f"broker {request.node_id} is not registered")
    fence(draft, sessions, request.node_id)
    draft.add(records.UnregisterBroker(request.node_id, broker.broker_epoch))
    for record in without_node(draft.image, request.node_id):
        draft.add(record)
    return Done()


def update_level(draft: Draft, sessions: Sessions, request: UpdateLevel) -> Done:
    """Raise the cluster's format level. Raises INVALID_UPDATE_VERSION, as Kafka does (KIP-778)."""
    current = draft.image.level
    if (reason := _why_not(draft, sessions, request.level)) is not None:
        raise ClusterError(ErrorCode.invalid_update_version, f"{FEATURE} stays at level {current}: {reason}")
    if request.level != current and not request.validate_only:
        draft.add(LevelRecord(request.level))
    return Done()


def _why_not(draft: Draft, sessions: Sessions, wanted: int) -> str | None:
    """Return the reason why the cluster cannot have the wanted level, or None if it can."""
    current = draft.image.level
    if wanted < current:
        return "a level never falls"
    if wanted not in draft.config.levels:
        return f"the active controller supports {draft.config.levels}, not {wanted}"
    for node_id, broker in sorted(draft.image.brokers.items()):
        levels = sessions.levels.get(node_id)
        if levels is None or (wanted != current and broker.fenced):
            # It may return with the old version, which could not read the new level.
            return f"node {node_id} is down, or has not reported yet. Start it, or unregister it if it will not return"
        if wanted not in levels:
            return f"node {node_id} supports {levels}, not {wanted}: start another version of quorumlog there"
    return None


def allocate_producer_ids(draft: Draft, request: AllocateProducerIds) -> AllocateProducerIdsReply:
    """Give a broker the next unused block of producer ids. Raises BROKER_ID_NOT_REGISTERED or STALE_BROKER_EPOCH."""
    draft.require_broker(request.node_id, request.broker_epoch)
    first = draft.image.next_producer_id
    draft.add(ProducerIds(first + PRODUCER_ID_BLOCK, request.node_id))
    return AllocateProducerIdsReply(first, PRODUCER_ID_BLOCK)
