"""Finds the source's topics and groups that a mirror leaves out or cannot see, so that no verdict is silent about them."""

import math
from collections.abc import Awaitable, Callable, Collection

from quorumlog.metadata.access.entries import Acl
from quorumlog.metadata.configs.mirror import HIDDEN_GROUPS
from quorumlog.metadata.configs.setting import split_list
from quorumlog.metadata.configs.tenant import PREFIX
from quorumlog.metadata.mirror_omissions import (
    ACLS_UNREADABLE,
    ANY_TOPIC,
    ONLY_GRANTED,
    TENANTS_UNREADABLE,
    hidden_topics,
    omitted_topics,
    topic_probes,
    unselected_groups,
)
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codes import ApiKey, ErrorCode

from .acls import EVERY_ACL, acls_in
from .resources import tenants_at_source
from .round import RESOURCES_AT_ONCE, Round
from .source import SourceError, SourceReplaced, check

PROBE_AGAIN_S = 600.0  # the source's super users can change without a trace in its ACLs
WITH_POSITIONS = ("consumer", "", "share", "streams")  # the protocol types of groups that have positions in topics
TOPIC_ACLS = EVERY_ACL | {"resource_type_filter": ResourceType.TOPIC}


class OmissionFinder:
    """The sync step that names what stays at the source. `Sync` owns it.

    A source logs each refused request, so the probes for hidden topics are not sent in each round, but when its rules change.
    """

    def __init__(self) -> None:
        self._probed_rules: tuple[set[Acl], set[str]] | None = None  # the ACLs, and the prefixes of tenants
        self._probed_at = -math.inf
        self._hidden: list[str] = []

    async def find(self, sync_round: Round) -> None:
        """Add the omissions to the round. A failure is one of them and no problem, because it must not prevent a promotion."""
        searches: dict[str, Callable[[Round], Awaitable[list[str]]]] = {
            "topics that are not selected": _unselected_topics,
            "topics that the user at the source may not describe": self._hidden_topics,
            "groups that are not selected": _unselected_groups,
        }
        for subject, search in searches.items():
            try:
                sync_round.omissions += await search(sync_round)
            except SourceReplaced:
                raise
            except SourceError as error:
                sync_round.omissions.append(f"any {subject}; the search for them has failed: {error}")

    async def _hidden_topics(self, sync_round: Round) -> list[str]:
        if await sync_round.lacks_on_cluster(Operation.DESCRIBE):
            return [ACLS_UNREADABLE]
        response = await sync_round.source.send_to_contact(OutgoingRequest(ApiKey.DESCRIBE_ACLS, TOPIC_ACLS, range(1, 4)))
        if response.error_code == ErrorCode.security_disabled:
            return []
        if response.error_code == ErrorCode.cluster_authorization_failed:
            return [ACLS_UNREADABLE]
        check(response.error_code, "its ACLs")
        hides_tenants = await sync_round.is_source_quorumlog() and await sync_round.lacks_on_cluster(Operation.DESCRIBE_CONFIGS)
        tenants = {} if hides_tenants else await tenants_at_source(sync_round) or {}
        acls = set(acls_in(response))
        prefixes = {settings[PREFIX] for settings in tenants.values() if PREFIX in settings}
        if (acls, prefixes) != self._probed_rules or sync_round.began_at - self._probed_at > PROBE_AGAIN_S:
            if await _refused(sync_round, [ANY_TOPIC]):
                self._hidden = [ONLY_GRANTED]
            else:
                probes = topic_probes(acls, prefixes, await sync_round.source_topics())
                self._hidden = hidden_topics([probes[name] for name in await _refused(sync_round, probes)])
            self._probed_rules = acls, prefixes
            self._probed_at = sync_round.began_at
        return [*self._hidden, *([TENANTS_UNREADABLE] if hides_tenants else [])]


async def _refused(sync_round: Round, probes: Collection[str]) -> list[str]:
    """Return those of the names that the mirror's user may not describe as topics."""
    names = list(probes)
    refused = []
    for start in range(0, len(names), RESOURCES_AT_ONCE):
        topics = await sync_round.source.topics(names[start : start + RESOURCES_AT_ONCE])
        refused += [name for name, topic in topics.items() if topic.error_code == ErrorCode.topic_authorization_failed]
    return [name for name in refused if name in probes]


async def _unselected_topics(sync_round: Round) -> list[str]:
    """Name the source's topics that are neither selected, nor still mirrored, nor promoted individually."""
    config = sync_round.config
    topics = await sync_round.source_topics()
    covered = {*config.select_topics(topics), *sync_round.topics(), *split_list(config.topics_ended)}
    return list(omitted_topics(topics.keys() - covered, config.topics_pattern))


async def _unselected_groups(sync_round: Round) -> list[str]:
    pattern = sync_round.config.groups_pattern
    if pattern == ".*":
        return []
    groups = []
    for _, endpoint in sorted(sync_round.source.brokers.items()):
        listed = await sync_round.source.send(endpoint, OutgoingRequest(ApiKey.LIST_GROUPS, {}))
        check(listed.error_code, "the list of groups")
        groups += [group.group_id for group in listed.groups if group.protocol_type in WITH_POSITIONS]
    omissions = unselected_groups(groups, pattern)
    if not pattern and await sync_round.lacks_on_cluster(Operation.DESCRIBE):  # with a pattern, that is a difference
        omissions.append(HIDDEN_GROUPS)
    return omissions
