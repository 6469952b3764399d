"""Tests of the controller's handling of ACLs, SCRAM credentials, quotas and delegation tokens."""

from dataclasses import replace
from typing import Any

import pytest

from quorumlog.metadata.access.entries import Acl, DelegationToken, QuotaEntity, ScramCredential, ScramMechanism
from quorumlog.metadata.access.records import AclRecord, CredentialRecord, QuotaRecord, TokenRecord
from quorumlog.metadata.access.requests import (
    AclFilter,
    AlterCredentials,
    AlterQuotas,
    CreateAcls,
    CredentialChange,
    DeleteAcls,
    DeleteAclsReply,
    DeletedAcls,
    DeleteTokens,
    ItemResults,
    PutToken,
    QuotaChange,
    QuotaChanges,
)
from quorumlog.metadata.controller import Controller, ControllerConfig, ControllerResult
from quorumlog.metadata.image import Image
from quorumlog.metadata.machine import dump_image, load_image
from quorumlog.metadata.records import Record
from quorumlog.metadata.replay import replay_all
from quorumlog.metadata.requests import Request
from quorumlog.wire.acls import Operation, PatternType, Permission, ResourceType
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.levels import SUPPORTED
from tests.metadata.given import uuid

READ_ORDERS = Acl(ResourceType.TOPIC, PatternType.LITERAL, "orders", "User:a", "*", Operation.READ, Permission.ALLOW)
WRITE_ALL = Acl(ResourceType.TOPIC, PatternType.LITERAL, "*", "User:a", "*", Operation.WRITE, Permission.ALLOW)
READ_ORD = Acl(ResourceType.TOPIC, PatternType.PREFIXED, "ord", "User:b", "*", Operation.READ, Permission.DENY)
SHA_256 = ScramMechanism.SCRAM_SHA_256
SECRET = ScramCredential(b"salt", b"stored", b"server", 4096)
TOKEN = DelegationToken("User:a", "User:a", ("User:b",), 1, 2, 3)


def given(*records: Record) -> Image:
    return replay_all(Image("test", level=SUPPORTED.least), records, index=1)


def decide(image: Image, request: Request) -> ControllerResult:
    controller = Controller(image, now=0.0, config=ControllerConfig(), new_uuid=lambda: uuid(1))
    decision = controller.decide(request, 0.0)
    after = replay_all(image, decision.records, index=2)
    assert load_image(dump_image(after)) == after
    return decision


def codes(decision: ControllerResult) -> list[ErrorCode]:
    assert isinstance(decision.reply, ItemResults)
    return [item.error_code for item in decision.reply.items]


def test_a_rule_is_created_once() -> None:
    """Creating an ACL that already exists succeeds and writes no record."""
    decision = decide(given(AclRecord(READ_ORDERS, True)), CreateAcls((READ_ORDERS, WRITE_ALL)))
    assert decision.records == (AclRecord(WRITE_ALL, True),)
    assert codes(decision) == [ErrorCode.none, ErrorCode.none]


@pytest.mark.parametrize(
    "wrong",
    [
        {"resource_type": ResourceType.ANY},
        {"operation": Operation.ANY},
        {"permission": Permission.ANY},
        {"pattern_type": PatternType.MATCH},
        {"resource_name": ""},
        {"resource_type": ResourceType.CLUSTER},
        {"principal": "alice"},
        {"host": ""},
        {"host": "10.0.0.0/8"},
    ],
)
def test_a_rule_that_could_never_apply_is_refused(wrong: dict[str, Any]) -> None:
    """An ACL with an invalid field is refused, and the other ACLs of the request are still created."""
    fields = {name: getattr(READ_ORDERS, name) for name in Acl.__slots__} | wrong
    decision = decide(given(), CreateAcls((Acl(**fields), WRITE_ALL)))
    assert codes(decision) == [ErrorCode.invalid_request, ErrorCode.none]
    assert decision.records == (AclRecord(WRITE_ALL, True),)


@pytest.mark.parametrize(
    ("wanted", "found"),
    [
        (AclFilter(), (READ_ORDERS, WRITE_ALL, READ_ORD)),
        (AclFilter(resource_name="orders"), (READ_ORDERS,)),
        (AclFilter(resource_name="orders", pattern_type=PatternType.MATCH), (READ_ORDERS, WRITE_ALL, READ_ORD)),
        (AclFilter(resource_name="other", pattern_type=PatternType.MATCH), (WRITE_ALL,)),
        (AclFilter(pattern_type=PatternType.PREFIXED), (READ_ORD,)),
        (AclFilter(principal="User:b"), (READ_ORD,)),
        (AclFilter(permission=Permission.DENY, host="*"), (READ_ORD,)),
        (AclFilter(resource_type=ResourceType.GROUP), ()),
    ],
)
def test_a_filter_deletes_what_it_selects(wanted: AclFilter, found: tuple[Acl, ...]) -> None:
    """DeleteAcls deletes and returns the ACLs that match a filter. A repeated filter then matches nothing."""
    image = given(*(AclRecord(acl, True) for acl in (READ_ORDERS, WRITE_ALL, READ_ORD)))
    decision = decide(image, DeleteAcls((wanted, wanted)))
    assert decision.reply == DeleteAclsReply((DeletedAcls(tuple(sorted(found))), DeletedAcls(())))
    assert decision.records == tuple(AclRecord(acl, False) for acl in sorted(found))


def test_the_credential_changes_of_a_user_are_atomic() -> None:
    """One invalid credential fails all changes for that user, but not the changes for other users."""
    weak = ScramCredential(b"salt", b"stored", b"server", 100)
    changes = (
        CredentialChange("a", SHA_256, SECRET),
        CredentialChange("a", ScramMechanism.SCRAM_SHA_512, weak),
        CredentialChange("b", SHA_256, SECRET),
        CredentialChange("c", SHA_256, None),
    )
    decision = decide(given(), AlterCredentials(changes))
    unacceptable = ErrorCode.unacceptable_credential
    assert codes(decision) == [unacceptable, unacceptable, ErrorCode.none, ErrorCode.resource_not_found]
    assert decision.records == (CredentialRecord("b", SHA_256, SECRET),)


def test_a_credential_is_changed_once_in_a_request() -> None:
    """A request that both deletes and upserts the same credential is refused."""
    image = given(CredentialRecord("a", SHA_256, SECRET))
    decision = decide(image, AlterCredentials((CredentialChange("a", SHA_256, None), CredentialChange("a", SHA_256, SECRET))))
    assert codes(decision) == [ErrorCode.duplicate_resource] * 2 and not decision.records


def test_the_tokens_of_a_user_end_with_its_last_credential() -> None:
    """Deleting a user's last credential also deletes that user's delegation tokens, and no other tokens."""
    sha_512 = ScramMechanism.SCRAM_SHA_512
    both = (CredentialRecord("a", SHA_256, SECRET), CredentialRecord("a", sha_512, SECRET))
    image = given(*both, TokenRecord("t", TOKEN), TokenRecord("u", replace(TOKEN, owner="User:b")))
    first, last = CredentialRecord("a", SHA_256, None), CredentialRecord("a", sha_512, None)
    assert decide(image, AlterCredentials((CredentialChange("a", SHA_256, None),))).records == (first,)
    changes = (CredentialChange("a", SHA_256, None), CredentialChange("a", sha_512, None))
    assert decide(image, AlterCredentials(changes)).records == (first, last, TokenRecord("t", None))


def test_quotas_of_an_entity_are_changed_together() -> None:
    """One invalid quota fails all changes in the same entry. An unchanged quota writes no record."""
    alice, anybody = QuotaEntity(user="alice"), QuotaEntity(ip="")
    rate, wrong = QuotaChange("producer_byte_rate", 10.0), QuotaChange("consumer_byte_rate", 0.0)
    image = given(QuotaRecord(anybody, "connection_creation_rate", 5.0))
    same = QuotaChanges(anybody, (QuotaChange("connection_creation_rate", 5.0),))
    decision = decide(image, AlterQuotas((QuotaChanges(alice, (rate, wrong)), QuotaChanges(alice, (rate,)), same)))
    assert codes(decision) == [ErrorCode.invalid_request, ErrorCode.none, ErrorCode.none]
    assert decision.records == (QuotaRecord(alice, "producer_byte_rate", 10.0),)
    assert not decide(image, AlterQuotas((QuotaChanges(alice, (rate,)),), validate_only=True)).records


@pytest.mark.parametrize(
    ("entity", "key"),
    [
        (QuotaEntity(), "producer_byte_rate"),
        (QuotaEntity(user="a", ip="10.0.0.1"), "producer_byte_rate"),
        (QuotaEntity(ip="10.0.0.1"), "producer_byte_rate"),
        (QuotaEntity(client_id="c"), "connection_creation_rate"),
        (QuotaEntity(client_id="c"), "typo"),
    ],
)
def test_a_quota_needs_an_entity_that_can_have_it(entity: QuotaEntity, key: str) -> None:
    """A quota is refused if its entity is invalid, or if its key does not apply to that type of entity."""
    assert codes(decide(given(), AlterQuotas((QuotaChanges(entity, (QuotaChange(key, 1.0),)),)))) == [ErrorCode.invalid_request]


def test_deleting_the_last_quota_removes_the_entity() -> None:
    """An entity is removed from the image when its last quota is deleted."""
    alice = QuotaEntity(user="alice")
    image = given(QuotaRecord(alice, "producer_byte_rate", 10.0), QuotaRecord(alice, "producer_byte_rate", None))
    assert not image.access.quotas


def test_storing_and_deleting_tokens_is_idempotent() -> None:
    """Storing or deleting a delegation token writes a record only if the state changes."""
    assert decide(given(), PutToken("t", TOKEN)).records == (TokenRecord("t", TOKEN),)
    image = given(TokenRecord("t", TOKEN))
    assert not decide(image, PutToken("t", TOKEN)).records
    assert decide(image, DeleteTokens(("t", "gone"))).records == (TokenRecord("t", None),)


def test_one_user_cannot_take_all_tokens(monkeypatch: pytest.MonkeyPatch) -> None:
    """A user at the token limit can renew tokens but not create more. Other users are unaffected."""
    monkeypatch.setattr("quorumlog.metadata.access.tokens.OWNER_TOKENS_MAX", 2)
    image = given(TokenRecord("t", TOKEN), TokenRecord("u", TOKEN))
    with pytest.raises(ClusterError, match="has 2 delegation tokens"):
        decide(image, PutToken("v", TOKEN))
    assert decide(image, PutToken("v", replace(TOKEN, owner="User:b"))).records
    assert decide(image, PutToken("u", replace(TOKEN, expires_ms=3))).records
