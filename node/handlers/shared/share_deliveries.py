"""The deliveries of a share group, as a setting of the group that its coordinator returns only if it is requested by name.

The value is a JSON list with one object for each partition. Fields that only the leader knows are missing if it does not answer.
"""

from base64 import b64encode

from quorumlog.metadata.configs.setting import ConfigDescription
from quorumlog.security.client import Client
from quorumlog.wire import requests
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.ids import TopicPartition

from ...kafka.services import ShareServices
from ...sharing.inspections import Inspected
from .config_resources import GROUP
from .states import Object, list_state

DELIVERIES = "quorumlog.share.deliveries"
PROBLEM_CHARACTERS_MAX = 500


def requests_deliveries(resource: requests.DescribeConfigsResource) -> bool:
    return resource.resource_type == GROUP and DELIVERIES in (resource.configuration_keys or ())


async def share_deliveries(services: ShareServices, client: Client, group_id: str) -> list[ConfigDescription]:
    """Keys are data: they are shown only to a client that may read their topic. Raises ClusterError."""

    def may(operation: Operation, tp: TopicPartition) -> bool:
        return not services.authorizer.is_enforced or services.authorizer.allows(client, operation, ResourceType.TOPIC, tp.topic)

    found = await services.inspections.inspect(group_id)
    visible = {tp: one for tp, one in found.items() if may(Operation.DESCRIBE, tp)}
    return list_state(DELIVERIES, [_fields(tp, one, shows_keys=may(Operation.READ, tp)) for tp, one in visible.items()])


def _fields(tp: TopicPartition, inspected: Inspected, *, shows_keys: bool) -> Object:
    fields: Object = {"topic": tp.topic, "partition": tp.partition, "start_offset": -1, "lag": inspected.lag}
    if (progress := inspected.progress) is not None:
        fields |= {"start_offset": progress.start_offset, "expired": progress.expired, "failed": progress.failed}
        fields["archiving"] = sum(progress.archiving.lengths)
    if (finding := inspected.finding) is None:
        return fields
    oldest = {"age_ms": finding.oldest_lock_ms, "offset": finding.oldest_lock_offset, "member_id": finding.oldest_lock_member_id}
    return fields | {
        "end_offset": finding.high_watermark,
        "acquired": finding.acquired,
        "backing_off": finding.backing_off,
        "waiting_for_key": finding.waiting_for_key,
        "oldest_lock": oldest if finding.acquired else None,
        "limit_reached": finding.limit_reached or None,
        "dead_letters_problem": finding.letters_problem[:PROBLEM_CHARACTERS_MAX] or None,
        "blocking_keys": [
            {
                "key_base64": b64encode(one.key).decode() if shows_keys else None,
                "offset": one.offset,
                "waiting": one.waiting,
                "state": one.state,
                "member_id": one.member_id or None,
            }
            for one in finding.blocking_keys
        ],
    }
