"""Tests that a mirror created by version 0.4 survives an upgrade and a downgrade."""

from pathlib import Path

import pytest

from quorumlog.admin import Admin
from quorumlog.admin.mirrors.status import resource_of
from quorumlog.testing import Cluster, LocalCluster
from tests.mirror.operating import TIMEOUT_S, run, wait_for, write
from tests.support.waiting import wait_until

from .released import RELEASES, install

pytestmark = [pytest.mark.process, pytest.mark.nightly, pytest.mark.timeout(600)]


def test_an_old_mirror_continues_and_pins_its_source(tmp_path: Path) -> None:
    [release] = (release for release in RELEASES if release.version == "0.4.0")
    released, directory = install(release, tmp_path / "released"), tmp_path / "standby"
    with Cluster(1) as source:
        write(source, source.create_topic("orders"), "a")
        with LocalCluster(1, directory, node_command=released.node_command) as old:
            run(
                old, "mirror", "create", "copy", "--source", source.bootstrap_servers, "--topic", "orders", "--sync-interval", 0.1
            )
            wait_for(old, "copy", high_watermark=1)
        with LocalCluster(1, directory) as upgraded, Admin(upgraded.bootstrap_servers) as admin:
            write(source, "orders", "b")
            wait_for(upgraded, "copy", high_watermark=2)
            run(upgraded, "features", "upgrade", "--yes")
            wait_until(
                lambda: admin.configs.describe(resource_of("copy"))["source.identity"].value, "the pin", timeout_s=TIMEOUT_S
            )
            write(source, "orders", "c")
            wait_for(upgraded, "copy", high_watermark=3)
            run(upgraded, "features", "downgrade", 4, "--yes")
        with LocalCluster(1, directory, node_command=released.node_command) as old:
            write(source, "orders", "d")
            wait_for(old, "copy", high_watermark=4)
