"""The roles of a cluster in its pairs, and what its mirrors know of their sources. Each function raises AdminError."""

from collections.abc import Iterator
from dataclasses import dataclass, field

import msgspec

from quorumlog.admin.actions import perform
from quorumlog.admin.client import Admin
from quorumlog.admin.configs import ALL_BROKERS, values_of
from quorumlog.admin.errors import NotFound, if_offered
from quorumlog.admin.suggest import unknown
from quorumlog.admin.wording import counted, join_limited
from quorumlog.wire.actions import UNPAIR
from quorumlog.wire.pairs import (
    FENCE,
    PAIRS,
    SOURCE_WATCH,
    FormerSource,
    Pairing,
    PairsReport,
    SourceWatchReport,
    Standby,
    StandbyState,
)
from quorumlog.wire.reports import ReportName

from .status import ENDED, UNFINISHED, MirrorStatus, reports_of, resource_of

QUESTION_TIMEOUT_S = 12.0  # longer than a node waits for a source
REVERSE = "run `quorumlog mirror standby {name}` against {where}"
TAKEN_BACK = (
    "there are two primaries: the cluster at {source} has taken over from this one, and does not fence it. "
    "`quorumlog cluster health` there says how to end that"
)


@dataclass(slots=True)
class PairFindings:
    """What `cluster health` says about the other cluster of a pair, or about the former source of a mirror."""

    reasons: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


def read_pairs(admin: Admin) -> PairsReport | None:
    """Return the cluster's roles in its pairs, or None if it cannot have any, or the user may not see them."""
    report = if_offered(lambda: admin.transport.persist(lambda: admin.configs.state(ALL_BROKERS, PAIRS.name)))
    return None if report is None else msgspec.convert(report, PairsReport)


def standbys_of(admin: Admin) -> list[Standby]:
    """Return the standbys that are paired with this cluster."""
    pairs = read_pairs(admin)
    return [standby for standby in (pairs.standbys if pairs else ()) if standby.state is not StandbyState.UNPAIRED]


def fencing_standbys(admin: Admin) -> list[Standby]:
    """Return the standbys that fence this cluster."""
    return [standby for standby in standbys_of(admin) if standby.state.fences]


def own_fence(admin: Admin) -> str | None:
    """Return why this cluster refuses writes even after its mirror's end, with the remedy, or None if it is not fenced."""
    names = sorted(standby.mirror for standby in fencing_standbys(admin))
    if not names:
        return None
    remedy = f"If this cluster is to accept writes although that standby has taken over, run `quorumlog mirror unpair {names[0]}`"
    return f"this cluster is fenced by its standby {names[0]}. {remedy}"


def require_standby(admin: Admin, name: str) -> list[Standby]:
    """Return the paired standbys whose mirror has this name. Raises NotFound if there is none."""
    standbys = standbys_of(admin)
    if named := [standby for standby in standbys if standby.mirror == name]:
        return named
    known = [standby.mirror for standby in standbys]
    raise NotFound(f"{unknown('standby', name, known)}. Run this command against the primary")


def unpair(admin: Admin, name: str) -> None:
    """End the pair with a standby of this cluster, and lift its fence. A standby that still follows pairs again."""
    require_standby(admin, name)
    admin.transport.persist(lambda: perform(admin.transport, UNPAIR, name))


def ask_source[T](admin: Admin, name: str, report: ReportName[T], value_type: type[T]) -> T | None:
    """Have a node ask the source of a mirror, once. Return None if the node's version cannot."""
    value = admin.configs.state(resource_of(name), report.name, timeout_s=QUESTION_TIMEOUT_S)
    return None if value is None else msgspec.convert(value, value_type, str_keys=True)


def read_watch(admin: Admin, name: str) -> SourceWatchReport:
    """Return the last findings about a mirror's source. They are empty if the controller has none, or does not respond."""
    reports = [report for report in reports_of(admin, name, SOURCE_WATCH.name).values() if report]
    return msgspec.convert(reports[0], SourceWatchReport) if reports else SourceWatchReport()


def wants_fence(admin: Admin, name: str) -> bool:
    """Return whether a standby fences its primary, or tries to."""
    return values_of(admin.configs.describe(resource_of(name), [FENCE])).get(FENCE, "").lower() == "true"


def describe_role(standby: Standby) -> str:
    """Return a sentence about this cluster's role in the pair with one of its standbys."""
    name = standby.mirror
    match standby.state:
        case StandbyState.SWITCHING:
            return (
                f"this cluster is fenced, because its standby {name} is being promoted. If that command has ended, repeat it, "
                f"or cancel it with `quorumlog mirror resume {name}` there"
            )
        case StandbyState.TAKEN_OVER:
            reverse = REVERSE.format(name=name, where="this cluster")
            fenced = f"this cluster is a former primary, and is fenced, because its standby {name} has taken over"
            if not standby.surplus.offsets:
                return f"{fenced}; to follow it, {reverse}"
            lacking = f"{counted(standby.surplus.offsets, 'offset')} that the new primary lacks ({standby.surplus.ranges})"
            return f"{fenced}. It has accepted {lacking}; to set them aside, {reverse}"
        case StandbyState.UNFENCED:
            return (
                f"there are two primaries: the standby {name} has taken over without fencing this cluster, as in a rehearsal. "
                "`quorumlog cluster health` there says how to end that"
            )
        case _:
            return f"this cluster is the primary of the standby {name}"


def findings_about_pairs(admin: Admin, mirrors: list[MirrorStatus]) -> PairFindings:
    """Check this cluster's pairs, and the former sources of its mirrors."""
    findings = PairFindings()
    standbys = standbys_of(admin)
    for standby in standbys:
        if standby.state is not StandbyState.FOLLOWING:
            (findings.reasons if standby.surplus.offsets else findings.warnings).append(describe_role(standby))
    for mirror in mirrors:
        of_mirror = findings_about_source(admin, mirror)
        findings.reasons += [f"mirror {mirror.name}: {reason}" for reason in of_mirror.reasons]
        findings.warnings += [f"mirror {mirror.name}: {warning}" for warning in of_mirror.warnings]
    return findings


def findings_about_source(admin: Admin, mirror: MirrorStatus) -> PairFindings:
    """Check whether the source of a mirror is fenced as it should be, and whether clients still use it."""
    if mirror.held_topics:
        return PairFindings(reasons=[UNFINISHED.format(topics=join_limited(mirror.held_topics))])
    watch = read_watch(admin, mirror.name)
    pairing = watch.pairing
    stragglers = list(_stragglers(watch.former_source))
    if pairing is None:
        return PairFindings(warnings=[f"{text}; if that is intended, delete the mirror" for text in stragglers])
    if mirror.state != ENDED:
        return PairFindings(warnings=[*_of_following(admin, mirror.name, pairing), *stragglers])
    if pairing.follows or pairing.is_replaced or _has_changed_roles(admin, mirror.name):
        return PairFindings()
    if watch.former_source is not None and watch.former_source.has_taken_back:
        return PairFindings(warnings=[TAKEN_BACK.format(source=mirror.source)] if pairing.works else [])
    reverse = REVERSE.format(name=mirror.name, where=f"the former primary ({mirror.source})")
    if pairing.state is not None and pairing.state.fences:
        return PairFindings(warnings=[f"{text}. It is fenced; {reverse}" for text in stragglers])
    is_fence_wanted = wants_fence(admin, mirror.name)
    if not pairing.works:
        lost = ["the former primary does not respond, so it is not fenced yet. If it is gone, delete the mirror"]
        return PairFindings(warnings=[*lost * is_fence_wanted, *stragglers])
    if is_fence_wanted or pairing.why_no_fence:
        cause = f"cannot be fenced: {pairing.why_no_fence}" if pairing.why_no_fence else "is not fenced yet"
        two_primaries = f"there are two primaries, because the former one {cause}. Stop its clients, and {reverse}"
        if not is_fence_wanted:
            two_primaries += ". After a rehearsal, run it here with --discard-takeover instead"
    else:
        two_primaries = (
            f"there are two primaries, as in a rehearsal. To end it, run `quorumlog mirror standby {mirror.name}` here with "
            f"--discard-takeover; to fence the former primary instead, run `quorumlog mirror failover {mirror.name} --fence`"
        )
    is_written = is_fence_wanted and watch.former_source is not None and watch.former_source.surplus.offsets > 0
    return (
        PairFindings(reasons=[two_primaries, *stragglers]) if is_written else PairFindings(warnings=[two_primaries, *stragglers])
    )


def _of_following(admin: Admin, name: str, pairing: Pairing) -> Iterator[str]:
    """Yield the warnings of a standby whose mirror has not ended."""
    if wants_fence(admin, name):
        yield f"a promotion fences the primary. If its command has ended, repeat it, or run `quorumlog mirror resume {name}`"
    elif pairing.why_no_fence and pairing.could_pair:
        yield f"it could not fence its primary: {pairing.why_no_fence}"


def _has_changed_roles(admin: Admin, name: str) -> bool:
    """Return whether the source of an ended standby has become a standby of this cluster since."""
    pairs = read_pairs(admin)
    if pairs is None:
        return False
    source_ids = {source_id for source_id, role in pairs.own_roles.items() if role.mirror == name}
    return any(standby.standby_id in source_ids and standby.state is not StandbyState.UNPAIRED for standby in pairs.standbys)


def _stragglers(former: FormerSource | None) -> Iterator[str]:
    """Yield a sentence about the records, and one about the groups, that have stayed at a former source."""
    if former is not None and former.surplus.offsets:
        offsets = counted(former.surplus.offsets, "offset")
        yield f"its former source has accepted {offsets} that this cluster lacks: {former.surplus.ranges}"
    if former is not None and former.groups:
        yield f"these groups still have members at its former source: {join_limited(former.groups)}"
