"""Requests of brokers to the active controller about access, and its replies. Part of the unions in `metadata/requests.py`."""

from dataclasses import dataclass

from quorumlog.wire.acls import Operation, PatternType, Permission, ResourceType
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.values import Value

from .entries import Acl, DelegationToken, QuotaEntity, ScramCredential, ScramMechanism


class ItemResult(Value, frozen=True):
    """The result of one item of a request."""

    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None


class ItemResults(Value, frozen=True):
    """The controller's reply with a result for each item of a request, in the request's order."""

    items: tuple[ItemResult, ...]


# --- access control lists


class CreateAcls(Value, frozen=True):
    acls: tuple[Acl, ...]


@dataclass(frozen=True, slots=True)
class AclFilter:
    """A filter that selects ACLs.

    None and ANY match everything. The pattern type MATCH selects every ACL that applies to the resource with this name.
    """

    resource_type: ResourceType = ResourceType.ANY
    pattern_type: PatternType = PatternType.ANY
    resource_name: str | None = None
    principal: str | None = None
    host: str | None = None
    operation: Operation = Operation.ANY
    permission: Permission = Permission.ANY


class DeleteAcls(Value, frozen=True):
    filters: tuple[AclFilter, ...]


class DeletedAcls(Value, frozen=True):
    """The ACLs that one filter matched and deleted."""

    acls: tuple[Acl, ...]


class DeleteAclsReply(Value, frozen=True):
    filters: tuple[DeletedAcls, ...]


# --- credentials


class CredentialChange(Value, frozen=True):
    """A new SCRAM credential for a user, or the deletion of the current one (None)."""

    user: str
    mechanism: ScramMechanism
    credential: ScramCredential | None


class AlterCredentials(Value, frozen=True):
    """A request to set or delete SCRAM credentials.

    The changes of one user are made together, or refused together. The reply has a result for each change.
    """

    changes: tuple[CredentialChange, ...]


# --- quotas


class QuotaChange(Value, frozen=True):
    """A new value for one quota, or its deletion (None)."""

    key: str
    value: float | None


class QuotaChanges(Value, frozen=True):
    entity: QuotaEntity
    changes: tuple[QuotaChange, ...]


class AlterQuotas(Value, frozen=True):
    entities: tuple[QuotaChanges, ...]
    validate_only: bool = False


# --- delegation tokens


class PutToken(Value, frozen=True):
    """A request to store a new or renewed delegation token."""

    token_id: str
    token: DelegationToken


class DeleteTokens(Value, frozen=True):
    """A request to delete delegation tokens. Unknown ids are ignored."""

    token_ids: tuple[str, ...]
