"""Finds what the copied topics need after a promotion, and the mirror leaves at the source: groups and denials."""

from collections.abc import Collection

from quorumlog.coordinators.groups.share.group import SHARE
from quorumlog.metadata.configs.mirror import HIDDEN_GROUPS, copied_acls
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC
from quorumlog.security.acl_copies import description
from quorumlog.wire.acls import Operation, Permission
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.pairs import SourceTopics

from .acls import acls_in
from .cycle import SyncCycle
from .offsets import ConsumerOffsets, SharePositions
from .omissions import TOPIC_ACLS, unselected_source_groups
from .source import check

Uncopied = dict[str, list[str]]  # sentences, each with the topics that it concerns

HIDDEN_DENIALS = "denials may stay behind: the user at the source needs DESCRIBE on the cluster to read the ACLs"


async def find_uncopied(cycle: SyncCycle) -> Uncopied:
    """Return what would stay behind if the mirror's topics were promoted now. Raises SourceError."""
    topics = sorted(cycle.topics() - {SCHEMAS_TOPIC})
    await cycle.source.topics(())  # it learns the brokers, which list the groups
    return await _groups(cycle, topics) | await _denials(cycle, topics)


async def list_source_topics(cycle: SyncCycle) -> SourceTopics:
    """Return the names of all topics that the source shows. Raises SourceError."""
    return SourceTopics(sorted(await cycle.source_topics()))


async def _groups(cycle: SyncCycle, topics: Collection[str]) -> Uncopied:
    """Find the groups that are not selected, and have a position in one of the topics."""
    uncopied = {}
    if await cycle.lacks_on_cluster(Operation.DESCRIBE):
        uncopied[f"offsets may stay behind: {HIDDEN_GROUPS}"] = list(topics)
    for group_id, group in sorted((await unselected_source_groups(cycle)).items()):
        reader = SharePositions() if group.protocol_type == SHARE else ConsumerOffsets()
        if positions := await reader.read_group(cycle, group_id, group, topics):
            sentence = f"the offsets of group {group_id} stay behind, so it would skip or repeat records; --groups copies them"
            uncopied[sentence] = sorted({position.topic for position in positions})
    return uncopied


async def _denials(cycle: SyncCycle, topics: Collection[str]) -> Uncopied:
    """Find the source's denials for the topics that this cluster lacks. A mirror that copies ACLs allows no more than they."""
    if cycle.config.acls or cycle.config.rules:
        return {}
    response = await cycle.source.send_to_contact(OutgoingRequest(ApiKey.DESCRIBE_ACLS, TOPIC_ACLS, range(1, 4)))
    if response.error_code == ErrorCode.security_disabled:
        return {}
    if response.error_code == ErrorCode.cluster_authorization_failed:
        return {HIDDEN_DENIALS: list(topics)}
    check(response.error_code, "its ACLs")
    denials = {acl for acl in acls_in(response) if acl.permission is Permission.DENY}.difference(cycle.image.access.acls)
    uncopied: Uncopied = {}
    for topic in topics if denials else ():
        for denial in sorted(copied_acls(denials, [topic], None)):
            uncopied.setdefault(f"the {description(denial)} stays behind; --acls copies it", []).append(topic)
    return uncopied
