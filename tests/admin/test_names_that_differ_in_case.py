"""Tests that no topic overwrites another in a backup on a case-insensitive file system."""

import pytest

from quorumlog.admin import Admin
from quorumlog.admin.backup import catalogue
from quorumlog.admin.backup.create import Creation
from quorumlog.testing import Cluster


@pytest.mark.parametrize(("ignores_case", "saved"), [(False, 2), (True, 1)])
def test_of_two_topics_that_collide_in_case_one_is_saved_and_one_is_reported(monkeypatch, tmp_path, ignores_case, saved):
    if ignores_case:
        monkeypatch.setattr(catalogue, "ignores_case", lambda _directory: True)
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        for name in ("Orders", "orders"):
            cluster.create_topic(name)
        creation = Creation(admin, catalogue.Catalogue(tmp_path))
        assert len(creation.run()) == len(creation.backup.topics) == saved
        assert ["cannot tell the name" in problem for problem in creation.problems] == [True] * (2 - saved)
