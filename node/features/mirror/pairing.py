"""The standby's side of a pair: it announces its role to the primary, and learns the primary's (docs/architecture/pairs.md)."""

from dataclasses import replace

from quorumlog.metadata.configs.mirror import stored_identity
from quorumlog.metadata.pairs import own_role
from quorumlog.metadata.requests import AnnounceStandby
from quorumlog.wire.actions import ANNOUNCE_STANDBY
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.pairs import FINAL_ENDS, PAIRS, FinalEnds, Pairing, PairsReport, Standby, StandbyState, Surplus

from .cycle import SyncCycle
from .source import SourceError, SourceRefusal, check

NOT_QUORUMLOG = "the source is not quorumlog"
NO_PERMISSION = "the mirror's user needs DESCRIBE_CONFIGS and CLUSTER_ACTION on that cluster"
UNPAIRED = "it has ended the pair, or has never been told of this standby"


async def read_pairing(cycle: SyncCycle) -> Pairing:
    """Return what the source has stored about this standby, without changing it. Raises SourceError."""
    return _pairing(cycle, await _read_pairs(cycle))


async def exchange_roles(cycle: SyncCycle, surplus: Surplus | None, *, is_first: bool) -> Pairing:
    """Announce this standby's role unless the source has it, and adopt the role that the source has as a standby of this cluster.

    The first announcement with new settings is always sent, because its index outdates those that are still on their way. Without
    `surplus`, the stored one stays. Raises SourceError and ClusterError.
    """
    role = own_role(cycle.image, cycle.mirror)
    pairs = await _read_pairs(cycle)
    if role is None or isinstance(pairs, str):
        return _pairing(cycle, pairs)
    await _adopt_role_of_source(cycle, pairs)
    stored = _stored_role(cycle, pairs)
    is_paired = stored is not None and stored.state is not StandbyState.UNPAIRED
    if stored is not None and role.state is StandbyState.TAKEN_OVER:
        role = replace(role, surplus=surplus or stored.surplus)
    is_news = is_first or stored is None or role != replace(stored, index=role.index)
    if pairs.may_fence and is_news and (is_paired or role.state is StandbyState.FOLLOWING):
        request = OutgoingRequest(ApiKey.PERFORM_ACTION, ANNOUNCE_STANDBY.request(role))
        check((await cycle.source.send_to_contact(request)).error_code, "the role of this standby")
        pairs = await _read_pairs(cycle)
    return _pairing(cycle, pairs)


async def read_final_ends(cycle: SyncCycle) -> FinalEnds:
    """Collect the final ends of the source's partitions from all its brokers. Raises SourceError."""
    source = cycle.source
    await source.topics(())
    ends: dict[str, dict[int, int]] = {}
    pending = []
    for broker_id in sorted(source.brokers):
        report = await source.report(FINAL_ENDS, FinalEnds, broker_id) or FinalEnds(pending=["it cannot be fenced"])
        pending += [f"node {broker_id} of the source: {reason}" for reason in report.pending]
        for topic in cycle.config.select_topics(report.ends):
            ends.setdefault(topic, {}).update(report.ends[topic])
    return FinalEnds(ends, pending)


async def _read_pairs(cycle: SyncCycle) -> PairsReport | str:
    """Return the source's roles, or the reason why it cannot form a pair with this cluster."""
    await cycle.source.topics(())  # finds a broker that responds
    if not await cycle.is_source_quorumlog():
        return NOT_QUORUMLOG
    try:
        return await cycle.source.report(PAIRS, PairsReport) or NOT_QUORUMLOG
    except SourceRefusal as refusal:
        if refusal.code == ErrorCode.cluster_authorization_failed:
            return NO_PERMISSION
        raise


def _stored_role(cycle: SyncCycle, pairs: PairsReport) -> Standby | None:
    return next((standby for standby in pairs.standbys if standby.standby_id == cycle.image.incarnation), None)


def _pairing(cycle: SyncCycle, pairs: PairsReport | str) -> Pairing:
    if isinstance(pairs, str):
        return Pairing(works=True, why_no_fence=pairs, could_pair=pairs != NOT_QUORUMLOG)
    stored = _stored_role(cycle, pairs)
    state = None if stored is None else stored.state
    own = own_role(cycle.image, cycle.mirror)
    can_pair = state not in (None, StandbyState.UNPAIRED) or (own is not None and own.state is StandbyState.FOLLOWING)
    why_no_fence = NO_PERMISSION if not pairs.may_fence else None if can_pair else UNPAIRED
    as_standby = pairs.own_roles.get(cycle.image.incarnation)
    follows = as_standby is not None and as_standby.state.is_copying
    return Pairing(pairs.has_controller, state, why_no_fence, could_pair=True, follows=follows)


async def _adopt_role_of_source(cycle: SyncCycle, pairs: PairsReport) -> None:
    """If the source is a standby of this cluster by now, and has taken over, store that as if it had announced it.

    After a round trip, this cluster has a login at its standby. It thus learns of a failover even if the standby cannot reach it.
    """
    image = cycle.image
    identity = stored_identity(image, cycle.mirror)
    role = pairs.own_roles.get(image.incarnation)
    if role is None or identity is None or role.state is not StandbyState.TAKEN_OVER:
        return
    if role.standby_id != identity.incarnation:
        raise SourceError("the source reports the role of another cluster")
    stored = image.standbys.get(role.standby_id)
    if stored is not None and stored.state not in (role.state, StandbyState.UNPAIRED):
        await cycle.request_controller(AnnounceStandby(role))
