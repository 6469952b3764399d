"""Sample controller requests that create and remove each kind of metadata resource."""

from quorumlog.metadata.access import requests as access
from quorumlog.metadata.access.entries import Acl, DelegationToken, QuotaEntity, ScramCredential, ScramMechanism
from quorumlog.metadata.records import ResourceKind
from quorumlog.metadata.requests import (
    AlterConfigs,
    ConfigChange,
    ConfigOperation,
    CreateTopics,
    DeleteTopics,
    NewTopic,
    ResourceChanges,
    TopicReference,
)
from quorumlog.wire.acls import Operation, PatternType, Permission, ResourceType

ACL = Acl(ResourceType.TOPIC, PatternType.LITERAL, "t", "User:bob", "*", Operation.READ, Permission.ALLOW)


def setting(kind, name, key, value):
    operation = ConfigOperation.DELETE if value is None else ConfigOperation.SET
    return AlterConfigs((ResourceChanges(kind, name, (ConfigChange(key, operation, value),)),))


def _resource(kind, key, value):
    return setting(kind, "shop", key, value), AlterConfigs((ResourceChanges(kind, "shop", (), replaces=True),))


def _password(credential):
    return access.AlterCredentials((access.CredentialChange("bob", ScramMechanism.SCRAM_SHA_256, credential),))


def _quota(value):
    return access.AlterQuotas((access.QuotaChanges(QuotaEntity(user="bob"), (access.QuotaChange("producer_byte_rate", value),)),))


CREATE_AND_REMOVE = {
    "topic": (CreateTopics((NewTopic("t", 1, 1),)), DeleteTopics((TopicReference("t"),))),
    "setting": tuple(setting(ResourceKind.BROKER, "", "log.retention.ms", value) for value in ("5000", None)),
    "acl": (access.CreateAcls((ACL,)), access.DeleteAcls((access.AclFilter(principal="User:bob"),))),
    "user": (_password(ScramCredential(b"salt", b"stored", b"server", 4096)), _password(None)),
    "quota": (_quota(1000.0), _quota(None)),
    "token": (access.PutToken("id", DelegationToken("User:bob", "User:bob", (), 0, 2**60, 2**60)), access.DeleteTokens(("id",))),
    "tenant": _resource(ResourceKind.TENANT, "prefix", "shop."),
    "group": _resource(ResourceKind.GROUP, "consumer.session.timeout.ms", "50000"),
}
