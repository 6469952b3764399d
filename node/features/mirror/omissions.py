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
from .cycle import RESOURCES_AT_ONCE, SourceGroup, SyncCycle
from .resources import tenants_at_source
from .source import SourceError, SourceReplaced, check

PROBE_AGAIN_S = 600.0  # the source's super users can change without a trace in its ACLs
WITH_POSITIONS = ("consumer", "", "share", "streams")  # the protocol types of groups that have positions in topics
TOPIC_ACLS = EVERY_ACL | {"resource_type_filter": ResourceType.TOPIC}


class OmissionFinder:
    """The sync step that names what stays at the source. `Sync` owns it.

    A source logs each refused request, so the probes for hidden topics are not sent in each cycle, but when its rules change.
    """

    def __init__(self) -> None:
        self._probed_rules: tuple[set[Acl], set[str]] | None = None  # the ACLs, and the prefixes of tenants
        self._probed_at = -math.inf
        self._hidden: list[str] = []

    async def find(self, cycle: SyncCycle) -> None:
        """Record what the mirror leaves out. A failure counts as an omission, because a problem would prevent a promotion."""
        searches: dict[str, Callable[[SyncCycle], Awaitable[list[str]]]] = {
            "topics that are not selected": _unselected_topics,
            "topics that the user at the source may not describe": self._hidden_topics,
            "groups that are not selected": _unselected_groups,
        }
        for subject, search in searches.items():
            try:
                cycle.omissions += await search(cycle)
            except SourceReplaced:
                raise
            except SourceError as error:
                cycle.omissions.append(f"any {subject}; the search for them has failed: {error}")

    async def _hidden_topics(self, cycle: SyncCycle) -> list[str]:
        if await cycle.lacks_on_cluster(Operation.DESCRIBE):
            return [ACLS_UNREADABLE]
        response = await cycle.source.send_to_contact(OutgoingRequest(ApiKey.DESCRIBE_ACLS, TOPIC_ACLS, range(1, 4)))
        if response.error_code == ErrorCode.security_disabled:
            return []
        if response.error_code == ErrorCode.cluster_authorization_failed:
            return [ACLS_UNREADABLE]
        check(response.error_code, "its ACLs")
        hides_tenants = await cycle.is_source_quorumlog() and await cycle.lacks_on_cluster(Operation.DESCRIBE_CONFIGS)
        tenants = {} if hides_tenants else await tenants_at_source(cycle) or {}
        acls = set(acls_in(response))
        prefixes = {settings[PREFIX] for settings in tenants.values() if PREFIX in settings}
        if (acls, prefixes) != self._probed_rules or cycle.began_at - self._probed_at > PROBE_AGAIN_S:
            if await _refused(cycle, [ANY_TOPIC]):
                self._hidden = [ONLY_GRANTED]
            else:
                probes = topic_probes(acls, prefixes, await cycle.source_topics())
                self._hidden = hidden_topics([probes[name] for name in await _refused(cycle, probes)])
            self._probed_rules = acls, prefixes
            self._probed_at = cycle.began_at
        return [*self._hidden, *([TENANTS_UNREADABLE] if hides_tenants else [])]


async def _refused(cycle: SyncCycle, probes: Collection[str]) -> list[str]:
    """Return those of the names that the mirror's user may not describe as topics."""
    names = list(probes)
    refused = []
    for start in range(0, len(names), RESOURCES_AT_ONCE):
        topics = await cycle.source.topics(names[start : start + RESOURCES_AT_ONCE])
        refused += [name for name, topic in topics.items() if topic.error_code == ErrorCode.topic_authorization_failed]
    return [name for name in refused if name in probes]


async def _unselected_topics(cycle: SyncCycle) -> list[str]:
    """Name the source's topics that are neither selected, nor still mirrored, nor promoted individually."""
    config = cycle.config
    topics = await cycle.source_topics()
    covered = {*config.select_topics(topics), *cycle.topics(), *split_list(config.topics_ended)}
    return list(omitted_topics(topics.keys() - covered, config.topics_pattern))


async def unselected_source_groups(cycle: SyncCycle) -> dict[str, SourceGroup]:
    """Return the source's groups that can have positions in topics and are not selected, by id. Raises SourceError."""
    if cycle.config.groups_pattern == ".*":
        return {}
    groups = {}
    for _, endpoint in sorted(cycle.source.brokers.items()):
        listed = await cycle.source.send(endpoint, OutgoingRequest(ApiKey.LIST_GROUPS, {}))
        check(listed.error_code, "the list of groups")
        for group in listed.groups:
            if group.protocol_type in WITH_POSITIONS and not (cycle.config.groups_pattern and cycle.selects(group.group_id)):
                groups[group.group_id] = SourceGroup(endpoint, group.protocol_type)
    return groups


async def _unselected_groups(cycle: SyncCycle) -> list[str]:
    pattern = cycle.config.groups_pattern
    omissions = unselected_groups(await unselected_source_groups(cycle), pattern)
    if not pattern and await cycle.lacks_on_cluster(Operation.DESCRIBE):  # with a pattern, that is a difference
        omissions.append(HIDDEN_GROUPS)
    return omissions
