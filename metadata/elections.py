"""Elects the leaders of partitions, and updates their ISR and ELR when replicas fail and return.

Each member of the ISR has every committed record. The high watermark advances only over flushed offsets, and only while the ISR
has at least `min.insync.replicas` members. So if a replica leaves and the ISR is then smaller than that, the replica keeps every
committed record. It joins the eligible leader replicas (ELR, KIP-966), until the ISR is large enough again. A member of the ISR
or the ELR is called *complete*.

Example with replicas 1, 2, 3 and `min.insync.replicas` 2:

    event           leader   ISR     ELR
    start           1        1 2 3   -
    3 is fenced     1        1 2     -      commits continue without 3, so it is not eligible
    2 is fenced     1        1       2      commits stop, so 2 stays complete
    1 is fenced     none     -       1 2
    3 returns       none     -       1 2    3 may lack committed records: only an unclean election would choose it
    2 returns       2        2       1      elected from the ELR
    3 catches up    2        2 3     -      commits continue, so 1 is no longer eligible

If `min.insync.replicas` is 1, the last member stays in the ISR while it is down, as in Kafka before KIP-966. Several
last members that fail together all join the ELR.
"""

from collections.abc import Callable, Collection, Hashable, Iterable, Iterator
from dataclasses import fields, replace
from functools import partial
from itertools import islice
from operator import attrgetter

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId

from .configs.maintenance import drained_nodes
from .configs.setting import INT_MAX
from .configs.topic import effective_min_isr
from .draft import Draft
from .image import NO_LEADER, PartitionState
from .links.broken import Links
from .records import PartitionChange
from .requests import ElectionResult, ElectLeaders, ElectLeadersReply
from .torn_tails import has_torn_tail, with_best_torn_replica, with_torn_tails_cleared

_IDENTITY_AND_EPOCHS = ("topic_id", "partition", "leader_epoch", "partition_epoch", "unclean_epoch")
_CASE = attrgetter(*(field.name for field in fields(PartitionState) if field.name not in _IDENTITY_AND_EPOCHS))

Partitions = Iterable[tuple[str, PartitionState]]
Step = Callable[[str, PartitionState], PartitionState]

# --- the next state of a partition; `change_between` raises the epochs


def with_isr(state: PartitionState, isr: set[NodeId], min_isr: int) -> PartitionState:
    """Return the state with a new ISR.

    If that is smaller than `min_isr`, former members join the ELR; otherwise the ELR is emptied.
    """
    elr = set() if len(isr) >= min_isr else {*state.elr, *state.isr} - isr
    return replace(state, isr=tuple(sorted(isr)), elr=tuple(sorted(elr)))


def without_isr_member(state: PartitionState, node_id: NodeId, min_isr: int) -> PartitionState:
    """Return the state after a replica with an intact disk has left the ISR.

    If `min_isr` is 1, the last member stays in the ISR instead of moving to the ELR.
    """
    if node_id not in state.isr or (state.isr == (node_id,) and min_isr <= 1):
        return state
    return with_isr(state, set(state.isr) - {node_id}, min_isr)


def without_disk(state: PartitionState, node_id: NodeId) -> PartitionState:
    """Return the state with a replica that has lost its records removed from the ISR and the ELR, even if both become empty."""
    return replace(
        state,
        isr=tuple(member for member in state.isr if member != node_id),
        elr=tuple(member for member in state.elr if member != node_id),
    )


def with_elected_leader(state: PartitionState, candidates: tuple[int, ...], min_isr: int, *, unclean: bool) -> PartitionState:
    """Return the state with a leader chosen from `candidates`, which are in order of preference.

    The current leader stays if it can. Otherwise the first candidate in the ISR leads, then the first in the ELR, then any
    candidate if `unclean` is set. If there is none, the partition has no leader.

    A replica with a torn tail is elected only uncleanly, but before replicas that are known to lack records. If all complete
    replicas have torn tails, `with_best_torn_replica` has already made one of them an ordinary member of the ELR.
    """
    intact = [candidate for candidate in candidates if not has_torn_tail(state, candidate)]
    if state.leader in state.isr and state.leader in intact:
        return state
    for candidate in intact:
        if candidate in state.isr:
            return replace(state, leader=candidate)
    for candidate in intact:
        if candidate in state.elr:
            return replace(with_isr(state, {candidate}, min_isr), leader=candidate)
    if unclean and candidates:
        # The controller does not know the logs. This leader compares them, and hands over if a running replica has a better one.
        chosen = next((candidate for candidate in candidates if has_torn_tail(state, candidate)), candidates[0])
        return replace(state, leader=chosen, isr=(chosen,), elr=())
    return replace(state, leader=NO_LEADER)


def with_reassignment_completed(state: PartitionState, links: Links) -> PartitionState:
    """Return the state with its reassignment finished if all target replicas are in sync, and otherwise unchanged.

    The target replicas then have every committed record, so the others are removed. That waits while broken links keep each
    target replica from leading the rest, because an old replica may be the only one that all of them reach.
    """
    if not state.has_move_in_sync:
        return state
    if not any(links.can_all_follow(state.target, leader=node) for node in state.target):
        return state
    return replace(state, replicas=state.target, isr=tuple(sorted(state.target)), elr=(), adding=(), removing=())


def change_between(old: PartitionState, new: PartitionState, *, is_unclean: bool = False) -> PartitionChange | None:
    """Return the record that changes `old` into `new` and raises the epochs, or None if nothing changes."""
    new = with_torn_tails_cleared(new)
    if old == new:
        return None
    has_new_leader = new.leader != old.leader
    # A replica that is removed and added again starts empty. A new leader epoch invalidates its earlier acknowledgments.
    begins_epoch = has_new_leader or not set(old.replicas) <= set(new.replicas)
    return PartitionChange(
        topic_id=old.topic_id,
        partition=old.partition,
        partition_epoch=old.partition_epoch + 1,
        isr=new.isr if new.isr != old.isr else None,
        elr=new.elr if new.elr != old.elr else None,
        leader=new.leader if has_new_leader else None,
        leader_epoch=old.leader_epoch + 1 if begins_epoch else None,
        replicas=new.replicas if new.replicas != old.replicas else None,
        adding=new.adding if new.adding != old.adding else None,
        removing=new.removing if new.removing != old.removing else None,
        torn_tails=new.torn_tails if new.torn_tails != old.torn_tails else None,
        is_unclean=is_unclean,
    )


# --- deciding


def change_partition(
    draft: Draft,
    topic: str,
    old: PartitionState,
    new: PartitionState,
    *,
    unclean: bool | None = None,
    excluded_node: int | None = None,
) -> None:
    """Add the record that changes a partition from `old` to `new`, with an election if the partition needs a leader.

    The same record finishes a reassignment whose target replicas are all in sync. `excluded_node` is no candidate in this
    election. `unclean` allows an incomplete replica to be elected; None uses the topic's setting.
    """
    change = _settlement(draft, topic, old, new, unclean=unclean, excluded_node=excluded_node)
    if change is not None:
        draft.add(change)


def _settlement(
    draft: Draft,
    topic: str,
    old: PartitionState,
    new: PartitionState,
    *,
    unclean: bool | None = None,
    excluded_node: int | None = None,
) -> PartitionChange | None:
    """Return the record that `change_partition` would add, or None if the partition does not change."""
    new = with_best_torn_replica(with_reassignment_completed(new, draft.image.links))
    candidates = _candidates(draft, topic, new, excluded_node)
    if unclean is None:
        unclean = draft.unclean_election_allowed(topic)
    elected = with_elected_leader(new, candidates, draft.min_isr(topic, new), unclean=unclean)
    is_unclean = elected.leader not in (NO_LEADER, *new.isr, *new.elr) or has_torn_tail(new, elected.leader)
    # An election can make the new leader the only member of the ISR, which can complete the reassignment.
    new = with_reassignment_completed(elected, draft.image.links)
    return change_between(old, new, is_unclean=is_unclean)


def change_partitions(draft: Draft, partitions: Partitions, step: Step) -> None:
    """Apply `step` to each partition, elect a leader where one is needed, and add the changes to the draft."""
    draft.add_all(list(_settlements(draft, partitions, step)))


def change_partitions_up_to_limit(draft: Draft, partitions: Partitions, step: Step) -> bool:
    """Apply `step` and elect leaders as `change_partitions` does, but stop at the draft's limit of changes.

    Return True if the limit was reached, so that some partitions may be left.
    """
    return add_up_to_limit(draft, _settlements(draft, partitions, step))


def add_up_to_limit(draft: Draft, changes: Iterable[PartitionChange]) -> bool:
    """Add changes to the draft until it has reached its limit. Return True if it has, so that some may be left."""
    taken = list(islice(changes, draft.config.changes_at_once_max))
    draft.add_all(taken)
    return len(taken) == draft.config.changes_at_once_max


def _settlements(draft: Draft, partitions: Partitions, step: Step) -> Iterator[PartitionChange]:
    """Yield the change record of each partition that `step` or an election changes."""
    cases = _Cases(draft, step)
    for topic, state in partitions:
        if (change := cases.change_of(topic, state)) is not None:
            yield change


class _Cases:
    """The results of one step for many partitions. Thousands differ only in their identity and epochs, and are decided once."""

    def __init__(self, draft: Draft, step: Step) -> None:
        self._draft = draft
        self._step = step
        self._changes: dict[Hashable, PartitionChange | None] = {}

    def change_of(self, topic: str, state: PartitionState) -> PartitionChange | None:
        """Return the record for the step and the election that follows it, or None if the partition does not change."""
        case = self._draft.image.topic_configs.get(topic), _CASE(state)
        if case not in self._changes:
            self._changes[case] = _settlement(self._draft, topic, state, self._step(topic, state))
        change = self._changes[case]
        return None if change is None else _same_change(change, state)


def _same_change(change: PartitionChange, state: PartitionState) -> PartitionChange:
    """Return a copy of a change record for another partition, with that partition's identity and next epochs."""
    return PartitionChange(  # `replace` takes twice as long
        topic_id=state.topic_id,
        partition=state.partition,
        partition_epoch=state.partition_epoch + 1,
        isr=change.isr,
        elr=change.elr,
        leader=change.leader,
        leader_epoch=None if change.leader_epoch is None else state.leader_epoch + 1,
        replicas=change.replicas,
        adding=change.adding,
        removing=change.removing,
        torn_tails=change.torn_tails,
        is_unclean=change.is_unclean,
    )


def has_enough_followers(draft: Draft, topic: str, state: PartitionState, leader: NodeId) -> bool:
    """Return whether `min.insync.replicas` live replicas could follow this leader, itself included."""
    links = draft.image.links
    followers = [
        node for node in state.replicas if draft.is_active_broker(node) and links.can_follow(follower=node, leader=leader)
    ]
    return len(followers) >= draft.min_isr(topic, state)


def _candidates(draft: Draft, topic: str, state: PartitionState, excluded_node: int | None) -> tuple[int, ...]:
    """Return the live replicas that may be elected, in order of preference.

    Avoided replicas come after the others. Drained ones come last, and only if no other in-sync replica can lead and commit.
    """
    live = tuple(node for node in state.replicas if node != excluded_node and draft.is_active_broker(node))
    if avoided := draft.image.links.avoided:
        live = tuple(sorted(live, key=lambda node: node in avoided))
    out_of_service = drained_nodes(draft.image)
    if out_of_service.isdisjoint(live):
        return live
    drained = tuple(node for node in live if node in out_of_service)
    undrained = tuple(node for node in live if node not in drained)
    in_sync = [node for node in live if node in state.isr and not has_torn_tail(state, node)]
    able_to_commit = [node for node in in_sync if has_enough_followers(draft, topic, state, node)]
    is_enough = not out_of_service.issuperset(able_to_commit or in_sync)
    return undrained if is_enough else (*undrained, *drained)


def remove_from_isrs(draft: Draft, *node_ids: NodeId) -> None:
    """Take fenced, restarted or stopping brokers out of the ISRs that they can leave, and elect new leaders where needed."""
    leaving = frozenset(node_ids)
    in_sync = ((topic, state) for topic, state in draft.partitions_on(*leaving) if not leaving.isdisjoint(state.isr))
    if add_up_to_limit(draft, failovers(draft, in_sync)):
        draft.leftovers.failing |= leaving


def failovers(draft: Draft, partitions: Partitions) -> Iterator[PartitionChange]:
    """Yield the changes for partitions that have an absent ISR member, no leader or a drained one, or a move that can end.

    Each is that of `without_offline_members` and an election. Nearly all are *plain*: enough members remain, and no other rule
    applies. These are computed directly, because a large cluster has too many different sets of replicas for `_Cases`.
    """
    image = draft.image
    active = frozenset(filter(draft.is_active_broker, image.brokers))
    drained = drained_nodes(image)
    shunned = drained.union(image.links.avoided)
    cases = _Cases(draft, partial(without_offline_members, draft))
    remainders: dict[tuple[NodeId, ...], tuple[NodeId, ...]] = {}  # the active members of each ISR
    min_isr = _MinIsrs(draft)
    for topic, state in partitions:
        leader = state.leader
        is_unusual = leader == NO_LEADER or leader in drained or state.adding or state.removing
        if active.issuperset(state.isr):
            if not is_unusual:
                continue
        elif not (is_unusual or state.elr):
            isr = remainders.get(state.isr)
            if isr is None:
                isr = remainders[state.isr] = tuple(filter(active.__contains__, state.isr))
            if len(isr) >= min_isr[topic] and (leader in isr or shunned.isdisjoint(isr)):
                yield _plain_failover(state, isr)
                continue
        if (change := cases.change_of(topic, state)) is not None:
            yield change


class _MinIsrs(dict[str, int]):
    """The value of `min.insync.replicas` by topic, looked up when it is first needed. No partition needs more."""

    def __init__(self, draft: Draft) -> None:
        self._draft = draft
        self._by_settings: dict[Hashable, int] = {}

    def __missing__(self, topic: str) -> int:
        image = self._draft.image
        settings = image.topic_configs.get(topic)
        if settings not in self._by_settings:
            self._by_settings[settings] = effective_min_isr(image, topic, INT_MAX, self._draft.config.broker_defaults)
        self[topic] = value = self._by_settings[settings]
        return value


def _plain_failover(state: PartitionState, isr: tuple[NodeId, ...]) -> PartitionChange:
    """Return the record that shrinks the ISR. If the leader leaves, the first replica that stays takes over."""
    if state.leader in isr:
        return PartitionChange(state.topic_id, state.partition, state.partition_epoch + 1, isr)
    heir = next(filter(isr.__contains__, state.replicas))
    return PartitionChange(
        state.topic_id, state.partition, state.partition_epoch + 1, isr, leader=heir, leader_epoch=state.leader_epoch + 1
    )


def without_offline_members(draft: Draft, topic: str, state: PartitionState) -> PartitionState:
    """Return the state after the ISR members that are fenced, unregistered or shutting down have left the ISR.

    There are several if a broker fails during the failover of another one. They leave together, so that all of them are eligible
    if any is: the image does not say which of them will return.
    """
    absent = {member for member in state.isr if not draft.is_active_broker(member)}
    min_isr = draft.min_isr(topic, state)
    if len(absent) > 1:
        return with_isr(state, set(state.isr) - absent, min_isr)
    return without_isr_member(state, absent.pop(), min_isr) if absent else state


def remove_from_isrs_and_elrs(draft: Draft, node_id: NodeId) -> None:
    """Remove a broker whose disk was replaced from every ISR and ELR, and elect new leaders where needed."""
    if change_partitions_up_to_limit(draft, draft.partitions_on(node_id), lambda _, state: without_disk(state, node_id)):
        draft.leftovers.failing.add(node_id)


def move_leaders_off_drained(draft: Draft) -> None:
    """Move leadership from drained nodes to other in-sync replicas, where that is possible."""
    drained = drained_nodes(draft.image)
    led = ((topic, state) for topic, state in draft.partitions_on(*drained) if state.leader in drained)
    if change_partitions_up_to_limit(draft, led, _unchanged):
        draft.leftovers.failing |= drained


def restore_preferred_leaders(draft: Draft, node_ids: Collection[NodeId]) -> None:
    """Make nodes that are no longer drained the leaders of the partitions whose preferred replicas they are, if they can lead."""
    changes = returns_to_preferred(draft, draft.partitions_on(*node_ids), node_ids)
    # A new controller does not know whose drain has ended. Only its regular rebalance returns what the last one has left.
    if not draft.config.rebalances_leaders:
        draft.add_all(list(changes))
    elif add_up_to_limit(draft, changes):
        draft.leftovers.returning.update(node_ids)


def elect_missing_leaders(draft: Draft, topic: str | None = None) -> None:
    """Elect a leader for each partition, of all or of one topic, that has none and can have one."""
    draft.leftovers.is_anywhere |= _elect_for_leaderless(draft, draft.partitions(topic))


def elect_missing_leaders_on(draft: Draft, node_id: NodeId) -> None:
    """Elect a leader for each partition with a replica on this node that has none and can have one."""
    if _elect_for_leaderless(draft, draft.partitions_on(node_id)):
        draft.leftovers.failing.add(node_id)


def _elect_for_leaderless(draft: Draft, partitions: Partitions) -> bool:
    leaderless = ((topic, state) for topic, state in partitions if state.leader == NO_LEADER)
    return change_partitions_up_to_limit(draft, leaderless, _unchanged)


def _unchanged(_topic: str, state: PartitionState) -> PartitionState:
    return state


def returns_to_preferred(draft: Draft, partitions: Partitions, node_ids: Collection[NodeId]) -> Iterator[PartitionChange]:
    """Yield the changes that give partitions back to their preferred replicas, if those are among `node_ids` and can lead."""
    for _, state in partitions:
        preferred = state.replicas[0]
        if state.leader not in (preferred, NO_LEADER) and preferred in node_ids and _preferred_can_lead(draft, state):
            yield _led_by_preferred(state)


def move_to_preferred(draft: Draft, partitions: Partitions, moves_max: int) -> int:
    """Give at most `moves_max` of these partitions back to their preferred replicas, and return their number."""
    active = frozenset(filter(draft.is_active_broker, draft.image.brokers)) - drained_nodes(draft.image)
    changes = list(islice(returns_to_preferred(draft, partitions, active), moves_max))
    draft.add_all(changes)
    return len(changes)


def _preferred_can_lead(draft: Draft, state: PartitionState) -> bool:
    preferred = state.replicas[0]
    is_able = preferred in state.isr and draft.is_active_broker(preferred) and not has_torn_tail(state, preferred)
    links = draft.image.links
    is_reached = preferred not in links.avoided and links.can_all_follow(state.isr, leader=preferred)
    return is_able and is_reached and not draft.is_drained(preferred)


def _led_by_preferred(state: PartitionState) -> PartitionChange:
    change = change_between(state, replace(state, leader=state.replicas[0]))
    assert change is not None, state
    return change


# --- on request


def elect_leaders(draft: Draft, request: ElectLeaders) -> ElectLeadersReply:
    """Run the requested preferred or unclean elections, and return a result for each partition.

    If the request is for all partitions, the reply omits those that need no election, as in Kafka.
    """
    if request.partitions is None:
        partitions = [(topic, state.partition) for topic, state in draft.partitions()]
    else:
        partitions = [(requested.topic, partition) for requested in request.partitions for partition in requested.partitions]
    results = []
    for topic, partition in partitions:
        refusal = draft.decide_item(partial(_elect, draft, topic, partition, request.preferred))
        if refusal is None:
            results.append(ElectionResult(topic, partition, ErrorCode.none, None))
        elif request.partitions is not None or refusal.code is not ErrorCode.election_not_needed:
            results.append(ElectionResult(topic, partition, refusal.code, refusal.message))
    return ElectLeadersReply(tuple(results))


def _elect(draft: Draft, topic: str, partition: int, preferred: bool) -> None:
    state = draft.image.partition(topic, partition)
    if state is None:
        raise ClusterError(ErrorCode.unknown_topic_or_partition, f"there is no partition {topic}-{partition}")
    if preferred:
        _elect_preferred(draft, topic, state)
    else:
        _elect_unclean(draft, topic, state)


def _elect_preferred(draft: Draft, topic: str, state: PartitionState) -> None:
    where = f"{topic}-{state.partition}"
    preferred = state.replicas[0]
    if state.leader == preferred:
        raise ClusterError(ErrorCode.election_not_needed, f"{where} is already led by its preferred replica {preferred}")
    if not _preferred_can_lead(draft, state):
        raise ClusterError(
            ErrorCode.preferred_leader_not_available,
            f"{where}: preferred replica {preferred} is not live, not in sync, drained, or has a broken link "
            f"(in sync are {list(state.isr)})",
        )
    draft.add(_led_by_preferred(state))


def _elect_unclean(draft: Draft, topic: str, state: PartitionState) -> None:
    where = f"{topic}-{state.partition}"
    if state.leader != NO_LEADER:
        raise ClusterError(ErrorCode.election_not_needed, f"{where} is already led by {state.leader}")
    change_partition(draft, topic, state, state, unclean=True)
    elected_state = draft.image.partition(topic, state.partition)
    if elected_state == state:
        raise ClusterError(ErrorCode.eligible_leaders_not_available, f"{where}: none of {list(state.replicas)} is live")
