"""Compares the users of a standby with those of its source. Kafka's protocol returns no passwords, so none can be copied."""

from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codes import ApiKey, ErrorCode

from .cycle import SyncCycle
from .passwords import compare_passwords
from .source import check

LASTING_REFUSALS = (ErrorCode.cluster_authorization_failed, ErrorCode.unsupported_version)


async def compare_users(cycle: SyncCycle) -> None:
    """Report each SCRAM user that only one cluster has, or whose password has changed in only one.

    No user is deleted, because the mirror could not create it again.
    """
    if not await cycle.source.offers(ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS):
        return
    response = await cycle.source.send_to_contact(OutgoingRequest(ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, {"users": None}))
    if response.error_code in LASTING_REFUSALS:  # as a problem, it would prevent each promotion
        cycle.differences.append("the source refuses to list its users: allow DESCRIBE on its cluster, or compare them yourself")
        return
    check(response.error_code, "its users")
    source_users = {result.user for result in response.results}
    local_users = {user for user, _ in cycle.image.access.credentials}
    for user in sorted(source_users - local_users):
        cycle.differences.append(f"user {user!a} could not log in here: add it with `quorumlog users create NAME`")
    for user in sorted(local_users - source_users):
        cycle.differences.append(f"user {user!a} can log in only here: `quorumlog users delete NAME` revokes that")
    await compare_passwords(cycle)
