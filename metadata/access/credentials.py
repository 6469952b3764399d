"""SCRAM credentials of users (KIP-554)."""

from collections import Counter

from quorumlog.wire.errors import ClusterError, ErrorCode

from ..draft import Draft
from .entries import ScramMechanism
from .records import CredentialRecord, TokenRecord
from .requests import AlterCredentials, CredentialChange, ItemResult, ItemResults

ITERATIONS_MIN, ITERATIONS_MAX = 4_096, 16_384


def alter_credentials(draft: Draft, request: AlterCredentials) -> ItemResults:
    """Set or delete SCRAM credentials, and return a result for each change.

    If one change of a user is refused, none of that user's changes is made.
    """
    change_counts = Counter((change.user, change.mechanism) for change in request.changes)
    refusals: dict[str, ItemResult] = {}
    for change in request.changes:
        try:
            _check(draft, change, times_named=change_counts[change.user, change.mechanism])
        except ClusterError as error:
            refusals.setdefault(change.user, ItemResult(error.code, error.message))
    for change in request.changes:
        if change.user not in refusals:
            draft.add(CredentialRecord(change.user, change.mechanism, change.credential))
    _delete_tokens(
        draft, {change.user for change in request.changes if change.credential is None and change.user not in refusals}
    )
    return ItemResults(tuple(refusals.get(change.user, ItemResult()) for change in request.changes))


def _delete_tokens(draft: Draft, users: set[str]) -> None:
    """Delete the delegation tokens of those `users` that have no credential left.

    A user that can no longer log in must not keep access through a token.
    """
    access = draft.image.access
    deleted_principals = {
        f"User:{user}" for user in users if not any((user, mechanism) in access.credentials for mechanism in ScramMechanism)
    }
    if deleted_principals:
        for token_id in sorted(token_id for token_id, token in access.tokens.items() if token.owner in deleted_principals):
            draft.add(TokenRecord(token_id, None))


def _check(draft: Draft, change: CredentialChange, *, times_named: int) -> None:
    """Validate one change of a credential. `times_named` is how often the request changes this user and mechanism."""
    user = change.user
    name = change.mechanism.sasl_name
    credential = change.credential
    if not user:
        raise ClusterError(ErrorCode.unacceptable_credential, "the name of the user is empty")
    if times_named > 1:
        raise ClusterError(ErrorCode.duplicate_resource, f"{name} of {user!r} is changed {times_named} times in one request")
    if credential is None:
        if (user, change.mechanism) not in draft.image.access.credentials:
            raise ClusterError(ErrorCode.resource_not_found, f"{user!r} has no credential for {name}")
    elif not ITERATIONS_MIN <= credential.iterations <= ITERATIONS_MAX:
        message = f"{credential.iterations} iterations for {user!r}; allowed are {ITERATIONS_MIN} to {ITERATIONS_MAX}"
        raise ClusterError(ErrorCode.unacceptable_credential, message)
