# AlterUserScramCredentials, v0
"""Creates, replaces and deletes SCRAM credentials of users, through the controller (KIP-554).

The client sends the salted password. That is enough to log in, so only the keys derived from it are stored.
"""

from functools import partial

from quorumlog.metadata.access.entries import ScramMechanism
from quorumlog.metadata.access.requests import AlterCredentials, CredentialChange, ItemResult
from quorumlog.security.sasl.accounts import credential_of, digest_bytes
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..kafka.api import Api, Call
from ..kafka.permissions import ALTER_CLUSTER
from ..kafka.services import ControllerServices
from .shared.decisions import item_results, submit_in_parts

TIMEOUT_S = 10.0
SALT_BYTES_MAX = 1_024


async def handle_alter_user_scram_credentials(
    services: ControllerServices, call: Call[requests.AlterUserScramCredentials]
) -> responses.AlterUserScramCredentials:
    """Change SCRAM credentials, and return one result per user. As in Kafka, either all of a user's changes are made, or none."""
    changes: list[CredentialChange] = []
    results: dict[str, ItemResult] = {}
    deletions = [(deletion.name, partial(_deletion, deletion)) for deletion in call.message.deletions]
    for user, change_of in deletions + [
        (upsertion.name, partial(_upsertion, upsertion)) for upsertion in call.message.upsertions
    ]:
        try:
            changes.append(change_of())
        except ClusterError as error:
            results.setdefault(user, ItemResult(error.code, error.message))
    accepted = [change for change in changes if change.user not in results]
    async for part, reply in submit_in_parts(
        services, accepted, AlterCredentials, key=lambda change: change.user, timeout_s=TIMEOUT_S
    ):
        results |= {change.user: result for change, result in zip(part, item_results(reply, len(part)), strict=True)}
    await services.spread.wait_until_applied_everywhere()  # the user may log in to any node next
    return {"results": [_result(user, result) for user, result in results.items()]}


def _deletion(deletion: requests.AlterUserScramCredentialsDeletion) -> CredentialChange:
    """Convert a requested deletion to a credential change. Raises ClusterError for an unknown mechanism."""
    return CredentialChange(deletion.name, _mechanism(deletion.mechanism), None)


def _upsertion(upsertion: requests.AlterUserScramCredentialsUpsertion) -> CredentialChange:
    """Derive the credential to store from a salted password, and return it as a credential change.

    Raises ClusterError for an unknown mechanism, or a wrong length of the salt or the salted password. The controller never sees
    the salted password, so it cannot check that.
    """
    mechanism = _mechanism(upsertion.mechanism)
    salt = bytes(upsertion.salt)
    salted_password = bytes(upsertion.salted_password)
    if len(salted_password) != digest_bytes(mechanism):
        message = f"a salted password of {len(salted_password)} bytes; {mechanism.sasl_name} has {digest_bytes(mechanism)}"
        raise ClusterError(ErrorCode.unacceptable_credential, message)
    if not 0 < len(salt) <= SALT_BYTES_MAX:
        message = f"a salt of {len(salt)} bytes; allowed are 1 to {SALT_BYTES_MAX}"
        raise ClusterError(ErrorCode.unacceptable_credential, message)
    credential = credential_of(mechanism, salted_password, salt=salt, iterations=upsertion.iterations)
    return CredentialChange(upsertion.name, mechanism, credential)


def _mechanism(number: int) -> ScramMechanism:
    try:
        return ScramMechanism(number)
    except ValueError:
        supported = ", ".join(f"{mechanism.value} ({mechanism.sasl_name})" for mechanism in ScramMechanism)
        raise ClusterError(
            ErrorCode.unsupported_sasl_mechanism, f"unknown SCRAM mechanism {number}; known are {supported}"
        ) from None


def _result(user: str, result: ItemResult) -> responses.AlterUserScramCredentialsResult:
    return {"user": user, "error_code": result.error_code, "error_message": result.error_message}


API = Api(
    key=ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
    versions=range(1),
    handle=handle_alter_user_scram_credentials,
    permissions=(ALTER_CLUSTER,),
    audited=True,
)
