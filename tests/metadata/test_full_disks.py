"""Tests that new entries about access count as additions, and their changes and deletions do not."""

import pytest

from quorumlog.metadata.access.entries import AccessImage, Acl, DelegationToken, QuotaEntity, ScramCredential, ScramMechanism
from quorumlog.metadata.access.requests import (
    AlterCredentials,
    AlterQuotas,
    CreateAcls,
    CredentialChange,
    PutToken,
    QuotaChange,
    QuotaChanges,
)
from quorumlog.metadata.full_disks import is_addition
from quorumlog.metadata.image import Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.wire.acls import Operation, PatternType, Permission, ResourceType

SHA_256 = ScramMechanism.SCRAM_SHA_256
CREDENTIAL = ScramCredential(b"salt", b"stored", b"server", 4096)
TOKEN = DelegationToken("User:old", "User:old", (), 0, 1, 2)


def acl_of(name):
    return Acl(ResourceType.TOPIC, PatternType.LITERAL, "t", f"User:{name}", "*", Operation.READ, Permission.ALLOW)


def credentials_of(name, credential=CREDENTIAL):
    return AlterCredentials((CredentialChange(name, SHA_256, credential),))


def quotas_of(name, value=5.0):
    return AlterQuotas((QuotaChanges(QuotaEntity(user=name), (QuotaChange("producer_byte_rate", value),)),))


IMAGE = Image(
    "cluster",
    access=AccessImage(
        acls=PersistentMap().set(acl_of("old"), True),
        credentials=PersistentMap().set(("old", SHA_256), CREDENTIAL),
        quotas=PersistentMap().set(QuotaEntity(user="old"), PersistentMap()),
        tokens=PersistentMap().set("old", TOKEN),
    ),
)


@pytest.mark.parametrize(
    "request_for", [lambda name: CreateAcls((acl_of(name),)), credentials_of, quotas_of, lambda name: PutToken(name, TOKEN)]
)
def test_only_a_new_entry_is_an_addition(request_for):
    assert is_addition(request_for("new"), IMAGE)
    assert not is_addition(request_for("old"), IMAGE)


def test_a_deletion_is_no_addition():
    assert not is_addition(credentials_of("new", None), IMAGE)
    assert not is_addition(quotas_of("new", None), IMAGE)
