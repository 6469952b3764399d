"""Delegation tokens in the metadata (KIP-48). A broker decides who may create, renew and delete them, and knows the time."""

from quorumlog.wire.errors import ClusterError, ErrorCode

from ..draft import Draft
from ..requests import Done
from .records import TokenRecord
from .requests import DeleteTokens, PutToken

TOKENS_MAX = 100_000  # in the cluster
OWNER_TOKENS_MAX = 1_000  # of one user, so that a single user cannot exhaust TOKENS_MAX


def put_token(draft: Draft, request: PutToken) -> Done:
    """Store a new or renewed delegation token. Raises POLICY_VIOLATION if the cluster or the owner has too many."""
    tokens = draft.image.access.tokens
    if request.token_id not in tokens and len(tokens) >= TOKENS_MAX:
        raise ClusterError(ErrorCode.policy_violation, f"there are {TOKENS_MAX} delegation tokens already, as many as allowed")
    if request.token_id not in tokens and len(tokens) >= OWNER_TOKENS_MAX:
        owner = request.token.owner
        if sum(token.owner == owner for token in tokens.values()) >= OWNER_TOKENS_MAX:
            raise ClusterError(
                ErrorCode.policy_violation, f"{owner} has {OWNER_TOKENS_MAX} delegation tokens already, as many as allowed"
            )
    if tokens.get(request.token_id) != request.token:
        draft.add(TokenRecord(request.token_id, request.token))
    return Done()


def delete_tokens(draft: Draft, request: DeleteTokens) -> Done:
    for token_id in request.token_ids:
        if token_id in draft.image.access.tokens:
            draft.add(TokenRecord(token_id, None))
    return Done()
