"""Tests that `make reactions` covers every API, and accepts only the injected error."""

import pytest
from confluent_kafka import KafkaError, KafkaException

from quorumlog.node.api_table import API_TABLE
from tests.testing.reactions.__main__ import is_exception_for
from tests.testing.reactions.table import NOT_COVERED, ROWS


def test_each_api_has_a_row_or_a_reason() -> None:
    served = [api.name.title().replace("_", "") for api in API_TABLE.values()]
    assert sorted([*{row.api for row in ROWS}, *NOT_COVERED]) == sorted(served)


@pytest.mark.parametrize(
    "raised", [KafkaException(KafkaError(29)), Exception("TopicAuthorizationException"), Exception("{'error_code': 29}")]
)
def test_only_the_injected_error_counts(raised: Exception) -> None:
    assert is_exception_for(raised, "TOPIC_AUTHORIZATION_FAILED")
    assert not is_exception_for(raised, "GROUP_AUTHORIZATION_FAILED") and not is_exception_for(raised, "CORRUPT_MESSAGE")
