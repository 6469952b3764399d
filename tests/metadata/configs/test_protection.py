"""Tests that internal topics cannot be deleted or configured unsafely without an explicit override."""

import pytest

from quorumlog.metadata import requests
from quorumlog.metadata.configs.topic import ALLOW_UNSAFE
from quorumlog.metadata.requests import TopicReference
from quorumlog.metadata.topics import create_partitions, delete_topics
from quorumlog.wire.errors import ErrorCode
from tests.metadata.configs.drafts import alter, create
from tests.metadata.given import uuid

OK, REFUSED = ErrorCode.none, ErrorCode.policy_violation
OF_STATE = ["_schemas", "__consumer_offsets", "__transaction_state"]


def delete(draft, **reference):
    return delete_topics(draft, requests.DeleteTopics((TopicReference(**reference),))).topics[0].error_code


@pytest.mark.parametrize("name", [*OF_STATE, "audit"])
def test_deleting_an_internal_topic_needs_the_unsafe_override(name):
    draft, _ = create(name)
    assert [delete(draft, name=name), delete(draft, topic_id=uuid(77))] == [REFUSED, REFUSED]
    assert [alter(draft, name, f"{ALLOW_UNSAFE}=true"), delete(draft, name=name)] == [OK, OK]


@pytest.mark.parametrize("name", OF_STATE)
@pytest.mark.parametrize(
    "setting",
    [
        "cleanup.policy=delete", "cleanup.policy=compact,delete", "cleanup.policy=", "max.message.bytes=100",
        "unclean.leader.election.enable=true", "quorumlog.schema.validation=id", "message.timestamp.before.max.ms=0",
    ],
)  # fmt: skip
def test_a_setting_that_loses_or_refuses_records_needs_the_unsafe_override(name, setting):
    draft, _ = create(name)
    assert [alter(draft, name, setting), alter(draft, name, setting, f"{ALLOW_UNSAFE}=true")] == [REFUSED, OK]
    assert [alter(draft, name, f"{ALLOW_UNSAFE}="), alter(draft, name, "segment.ms=60000")] == [OK, OK]


@pytest.mark.parametrize(("name", "code"), [*((name, REFUSED) for name in OF_STATE), ("audit", OK), ("other", OK)])
def test_a_topic_of_state_is_created_safe_and_keeps_its_partitions(name, code):
    assert create(name, ["cleanup.policy=delete"])[1] is code
    more = requests.CreatePartitions((requests.NewPartitions(name, 5, None),))
    assert create_partitions(create(name)[0], more).topics[0].error_code is code


def test_a_restore_may_pause_the_compaction_of_schemas():
    draft, code = create("_schemas", ["cleanup.policy=delete", "retention.ms=-1", "retention.bytes=-1"])
    assert [code, alter(draft, "_schemas", "retention.ms=")] == [OK, REFUSED]
    assert alter(draft, "_schemas", "cleanup.policy=compact", "retention.ms=", "retention.bytes=") is OK


def test_the_retention_of_the_audit_topic_may_only_grow():
    draft, _ = create("audit", ["retention.ms=5000"])
    changes = ["retention.ms=4000", "retention.bytes=100", "cleanup.policy=compact", "retention.ms=6000", "retention.ms=-1"]
    assert [alter(draft, "audit", one) for one in changes] == [REFUSED, REFUSED, REFUSED, OK, OK]
