"""The roles of a primary and its standby, and the controller's decisions on them (docs/architecture/pairs.md).

A standby's role follows from the settings of its mirror. The primary stores what the standby announces:

    stored           accepts an announcement of
    nothing          following
    unpaired         following
    anything else    each state

So only a cluster that has followed this one since the last reversal can fence it. A former primary that returns with the
settings of an earlier takeover cannot.
"""

from collections.abc import Container, Iterator
from dataclasses import replace

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.pairs import FENCE, Standby, StandbyState, Surplus

from .configs.mirror import ENDED, MIRRORS_MAX, NAME, mirror_config, stored_identity
from .draft import Draft
from .image import Image
from .records import ConfigRecord, ResourceKind, StandbyRecord
from .requests import AnnounceStandby, Done, Unpair

STANDBYS_MAX = MIRRORS_MAX
TEXT_LENGTH_MAX = 4_000  # of the names and words in one announcement
_STATES = {  # by whether the mirror has ended, and whether it fences
    (False, False): StandbyState.FOLLOWING,
    (False, True): StandbyState.SWITCHING,
    (True, True): StandbyState.TAKEN_OVER,
    (True, False): StandbyState.UNFENCED,
}


def own_roles(image: Image) -> dict[str, Standby]:
    """Return the roles of this cluster as a standby, by the incarnation of each primary.

    If several mirrors have had the same source, one speaks for the cluster: that which copies, or else that which fences.
    """
    roles = sorted(_roles_of_mirrors(image), key=lambda entry: (entry[1].state.is_copying, entry[1].state.fences))
    return dict(roles)


def own_role(image: Image, mirror: str) -> Standby | None:
    """Return what a mirror announces to its source, or None if it does not speak for this cluster in a pair."""
    return next((role for role in own_roles(image).values() if role.mirror == mirror), None)


def is_superseded(image: Image, mirror: str) -> bool:
    """Return whether a mirror is a standby for which another one with the same source speaks."""
    return own_role(image, mirror) is None and any(role.mirror == mirror for _, role in _roles_of_mirrors(image))


def _roles_of_mirrors(image: Image) -> Iterator[tuple[str, Standby]]:
    """Yield the incarnation of its source and the role of each standby mirror."""
    for mirror, settings in sorted(image.mirror_configs.items()):
        config = mirror_config(settings)
        source = stored_identity(image, mirror)
        if config.standby and source is not None and source.incarnation:
            state = _STATES[config.state == ENDED, settings.get(FENCE, "").lower() == "true"]
            topics = tuple(topic for topic in config.named_topics if topic.startswith("_"))
            yield source.incarnation, Standby(image.incarnation, mirror, state, image.index, topics)


def on_announcement(draft: Draft, request: AnnounceStandby) -> Done:
    """Store the role that a standby announces, unless it is outdated or must not count. Raises ClusterError."""
    image = draft.image
    announced = request.standby
    _check_form(announced)
    stored = image.standbys.get(announced.standby_id)
    if stored is not None and announced.index < stored.index:
        return Done()
    if stored is None or stored.state is StandbyState.UNPAIRED:
        own = own_roles(image).get(announced.standby_id)
        if announced.state is not StandbyState.FOLLOWING or (own is not None and own.state.is_copying):
            return Done()
    if stored is None and len(image.standbys) >= STANDBYS_MAX:
        _forget_one(draft)
    if announced != stored:
        draft.add(StandbyRecord(announced.standby_id, announced))
    if announced.state is StandbyState.FOLLOWING:
        _end_own_fences(draft, {announced.standby_id})
    return Done()


def unpair(draft: Draft, request: Unpair) -> Done:
    """End the pairs with the standbys whose mirror has this name, and lift their fences. Raises RESOURCE_NOT_FOUND."""
    named = [standby for _, standby in sorted(draft.image.standbys.items()) if standby.mirror == request.mirror]
    if not named:
        raise ClusterError(ErrorCode.resource_not_found, f"this cluster has no standby with the mirror {request.mirror[:100]!r}")
    for standby in named:
        _mark_unpaired(draft, replace(standby, index=0))  # the standby's metadata may have been rebuilt, with lower indexes
    return Done()


def end_reversed_pairs(draft: Draft) -> None:
    """End each pair whose standby this cluster now follows, and the fences of this cluster's earlier takeovers from it.

    The mirror keeps the topics read-only from here on.
    """
    followed = {primary_id for primary_id, role in _roles_of_mirrors(draft.image) if role.state.is_copying}
    for primary_id in sorted(followed & draft.image.standbys.keys()):
        _mark_unpaired(draft, draft.image.standbys[primary_id])
    _end_own_fences(draft, followed)


def _end_own_fences(draft: Draft, primary_ids: Container[str]) -> None:
    """Stop fencing these former primaries, because one of the two clusters follows the other again."""
    for primary_id, role in list(_roles_of_mirrors(draft.image)):
        if primary_id in primary_ids and role.state is StandbyState.TAKEN_OVER:
            draft.add(ConfigRecord(ResourceKind.MIRROR, role.mirror, FENCE, None))


def _mark_unpaired(draft: Draft, standby: Standby) -> None:
    unpaired = replace(standby, state=StandbyState.UNPAIRED, topics=(), surplus=Surplus())
    if unpaired != draft.image.standbys[standby.standby_id]:
        draft.add(StandbyRecord(standby.standby_id, unpaired))


def _forget_one(draft: Draft) -> None:
    """Make room for another standby by deleting the record of an ended pair. Raises POLICY_VIOLATION if there is none."""
    ended = [standby_id for standby_id, standby in draft.image.standbys.items() if standby.state is StandbyState.UNPAIRED]
    if not ended:
        reason = f"a cluster can have at most {STANDBYS_MAX} standbys: remove old ones with `quorumlog mirror unpair NAME`"
        raise ClusterError(ErrorCode.policy_violation, reason)
    draft.add(StandbyRecord(min(ended), None))


def _check_form(standby: Standby) -> None:
    """Raise INVALID_REQUEST for an announcement that no standby would send."""
    texts = (standby.standby_id, standby.surplus.ranges, *standby.topics)
    if not (standby.standby_id and NAME.fullmatch(standby.mirror)) or standby.state is StandbyState.UNPAIRED:
        raise ClusterError(ErrorCode.invalid_request, "a standby must announce its id, the name of its mirror, and its role")
    if sum(map(len, texts)) > TEXT_LENGTH_MAX or not all(map(str.isprintable, texts)):
        reason = f"the announcement of a standby can have at most {TEXT_LENGTH_MAX} printable characters"
        raise ClusterError(ErrorCode.invalid_request, reason)
