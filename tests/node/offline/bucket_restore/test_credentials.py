"""Tests of the RESTORE_FROM_* environment variables, which hold the credentials for a restore's source bucket."""

import pytest

from quorumlog.node.offline.bucket_restore.credentials import source_credentials
from quorumlog.node.offline.bucket_restore.plan import RestoreRefused

KEYS = {"RESTORE_FROM_AWS_ACCESS_KEY_ID": "reader", "RESTORE_FROM_AWS_SECRET_ACCESS_KEY": "hidden\r\n"}


def test_only_variables_with_the_prefix_count():
    others = {"AWS_ACCESS_KEY_ID": "writer", "RESTORE_FROM_URL": "s3://logs/old", "RESTORE_FROM_AWS_SESSION_TOKEN": ""}
    assert source_credentials("s3://logs/old", others) == source_credentials("/mnt/old", KEYS) == {}
    assert source_credentials("s3://logs/old", others | KEYS) == {"access_key_id": "reader", "secret_access_key": "hidden"}


@pytest.mark.parametrize(
    ("more", "cause"),
    [
        ({"RESTORE_FROM_AWS_ACCESS_KEY_ID": ""}, "RESTORE_FROM_AWS_ACCESS_KEY_ID is not"),
        ({"RESTORE_FROM_AWS_REGION": "hidden"}, "RESTORE_FROM_AWS_REGION does not apply"),
        ({"RESTORE_FROM_AWS_SESSION_TOKEN": "\ufeffhidden"}, "invisible character"),
        ({"AWS_ENDPOINT_URL": "http://127.0.0.1:1"}, "AWS_ENDPOINT_URL applies only to the new prefix"),
    ],
)
def test_a_mistake_is_named_without_the_secret(more, cause):
    with pytest.raises(RestoreRefused, match=cause) as refusal:
        source_credentials("s3://logs/old", KEYS | more)
    assert "hidden" not in str(refusal.value)
