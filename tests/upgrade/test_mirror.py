"""Tests that a pair of clusters that a release has written continues with the working tree."""

from functools import partial
from pathlib import Path

import pytest

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.admin.mirrors.status import status_of
from tests.mirror.operating import run, write
from tests.support.waiting import wait_until

from .contents import TIMEOUT_S, read_values
from .frozen import releases_since, set_source, unpacked
from .released import Release

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(600)]


@pytest.mark.parametrize("release", releases_since("0.5"))
def test_a_pair_that_has_changed_its_roles_continues_and_fences_the_right_cluster(release: Release, tmp_path: Path) -> None:
    """The primary still has the ended mirror of an earlier takeover."""
    with (
        unpacked(release, tmp_path) as frozen,
        frozen.running("standby") as standby,
        frozen.running("primary") as primary,
        Admin(standby.bootstrap_servers, timeout_s=TIMEOUT_S) as admin,
        Admin(primary.bootstrap_servers, timeout_s=TIMEOUT_S) as of_primary,
    ):
        # A mirror of 0.5 has copied the source's limit for timestamps, and the present is far ahead of the nodes' clock.
        send = partial(write, timestamp=frozen.expected["killed at ms"])
        assert send(primary, "orders", "c") == []
        wait_until(lambda: read_values(standby, "orders") == ["a", "b", "c"], "the copy", timeout_s=TIMEOUT_S)
        set_source(admin, "shop", primary)
        set_source(of_primary, "shop", standby)
        wait_until(lambda: "primary of the standby" in run(primary, "mirror", "list").output, "the pair", timeout_s=TIMEOUT_S)
        wait_until(lambda: status_of(admin, "shop").can_take_over, "the standby", timeout_s=TIMEOUT_S)

        run(standby, "mirror", "promote", "shop")
        assert (send(primary, "orders", "late"), send(standby, "orders", "d")) == (["POLICY_VIOLATION"], [])
        assert read_values(standby, "orders") == ["a", "b", "c", "d"]
        assert admin.groups.offsets("billing") == {TopicPartition("orders", 0): 1}
        settings = admin.configs.describe(Resource.topic("returns")).values()
        kept = [setting.name for setting in settings if setting.source == "topic"]
        assert kept == [], "the copied defaults are those of this cluster, so none stays"
