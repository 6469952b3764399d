"""Tests that deleted users, ACLs, quotas and topics stay deleted after a restore from the bucket."""

import pytest

from quorumlog.admin import Admin
from quorumlog.testing import Cluster, MemoryObjects
from tests.tiering.shop import QUICK, RULE, TIERED, copy_of

SETTINGS = {**QUICK, "remote_upload_interval_ms": 3_600_000, "authorization": "none"}


@pytest.mark.slow
def test_revocations_are_restored_even_if_the_bucket_keeps_older_snapshots():
    store = MemoryObjects()
    with Cluster(1, settings=SETTINGS, object_store=store) as cluster, Admin(cluster.bootstrap_servers, timeout_s=60) as admin:
        admin.users.create("ann", "secret")
        admin.acls.create([RULE])
        admin.quotas.alter({"user": "ann"}, {"producer_byte_rate": 1000})
        cluster.create_topic("dropped", configs=TIERED)
        old = copy_of(store, b"dropped")
        admin.topics.delete("dropped")
        admin.users.delete("ann")
        admin.acls.delete([RULE])
        admin.quotas.alter({"user": "ann"}, {"producer_byte_rate": None})
        admin.users.create("successor", "secret")
        old.objects |= copy_of(store, b"successor").objects
    with (
        Cluster(1, settings=SETTINGS, object_store=MemoryObjects(), restore_from=old) as cluster,
        Admin(cluster.bootstrap_servers, timeout_s=60) as admin,
    ):
        assert (list(admin.users.all()), admin.acls.describe(), admin.topics.find("dropped")) == (["successor"], [], None)
        assert not admin.quotas.describe({"user": "ann"})
        assert "revoke or delete it again" in cluster.log(1) and "their ids are given out again" in cluster.log(1)
