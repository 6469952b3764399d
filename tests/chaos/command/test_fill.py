"""Tests that `quorumlog chaos` fills only a disk that a node has to itself, or by the user's commands, and says why not."""

import os
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from quorumlog.chaos.container import fill
from quorumlog.chaos.errors import ChaosError
from quorumlog.chaos.guard import Guard
from quorumlog.chaos.report import plan_rows
from quorumlog.chaos.targets.checks import with_obstacles
from quorumlog.chaos.targets.commands import with_filling
from quorumlog.chaos.targets.target import FAULTS, Action
from quorumlog.host.mounts import parse_mounts
from tests.cluster.images import Images

from .sample_plan import CLUSTER, PLAN, TARGET


def mounted(*mounts):
    return parse_mounts("\n".join(f"30 20 7:0 {root} {point} rw - {kind} /dev/loop0 rw" for root, point, kind in mounts))


@pytest.mark.parametrize(
    ("mounts", "reason"),
    [
        ([("/", ".", "ext4")], ""),
        ([("/", ".", "xfs")], ""),
        ([("/", "..", "ext4")], "only a part"),
        ([("/var/lib/docker/volumes/node-1/_data", ".", "ext4")], "only a part"),
        ([("/", ".", "ext4"), ("/node-1", ".", "ext4")], "only a part"),
        *(([("/", ".", kind)], f"is {kind}") for kind in ("btrfs", "zfs", "nfs4", "tmpfs", "virtiofs", "overlay")),
    ],
)
def test_only_a_whole_file_system_with_space_of_its_own_may_be_filled(tmp_path, mounts, reason):
    found = fill.obstacle(tmp_path, mounted(*((root, os.path.normpath(tmp_path / point), kind) for root, point, kind in mounts)))
    assert reason in found and bool(found) == bool(reason)


def test_a_file_system_with_files_of_another_user_is_not_filled(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: tmp_path.stat().st_uid + 1)
    (tmp_path / "lost+found").mkdir()
    assert not fill.obstacle(tmp_path, mounted(("/", tmp_path, "ext4")))
    (tmp_path / "postgresql").mkdir()
    assert "'postgresql' of another user" in fill.obstacle(tmp_path, mounted(("/", tmp_path, "ext4")))


@pytest.mark.slow
@pytest.mark.needs("mounts")
def test_the_program_fills_a_real_disk_but_not_from_a_directory_of_it(tmp_path):
    disk = tmp_path / "disk"
    with Images(tmp_path, [disk], image_bytes=32 << 20):
        (disk / "part").mkdir()
        free = shutil.disk_usage(disk).free
        with pytest.raises(SystemExit, match="only a part"):
            fill.main("fill", disk / "part")
        assert shutil.disk_usage(disk).free == free
        fill.main("fill", disk)
        assert shutil.disk_usage(disk).free < 8192
        for _ in range(2):
            fill.main("free", disk)
        assert shutil.disk_usage(disk).free == free


@pytest.mark.parametrize(
    ("check", "reason"), [("echo it is shared", "it is shared"), ("echo old >&2; false", "its check exited with status 1: old")]
)
def test_one_node_whose_check_objects_or_fails_rules_the_fault_out(check, reason):
    checks = {1: "true", 2: check, 3: "true"}
    actions = {node: {**TARGET.actions[node], "fill": Action(("false",), check=("sh", "-c", checks[node]))} for node in checks}
    plan = replace(PLAN, target=with_obstacles(replace(TARGET, actions=actions), FAULTS))
    assert plan.target.kinds == ["stop"]
    assert plan.left_out(["stop"])["fill"] == f"node 2: {reason}"
    assert ("left out", f"fill (node 2: {reason})") in plan_rows(plan)
    with pytest.raises(ChaosError, match=f"cannot be filled: node 2: {reason}"):
        replace(plan, kinds=["fill"]).require_safe()


def test_the_users_commands_add_the_fault_to_a_target_or_are_one():
    commands = {"fill": "fill {node}", "free": "free {node}"}
    assert with_filling(TARGET, CLUSTER.addresses, **commands).kinds == ["stop", "fill"]
    assert with_filling(None, CLUSTER.addresses, **commands).kinds == ["fill"]
    with pytest.raises(ChaosError, match="--fill would hit all of them"):
        with_filling(None, dict.fromkeys((1, 2), "one.invalid:9092"), fill="fill {host}", free="free {host}")


@pytest.mark.slow
def test_the_filler_of_a_command_that_has_failed_is_removed(tmp_path):
    filler = f"{tmp_path}/filler-{{node}}"
    target = with_filling(None, CLUSTER.addresses, fill=f"touch {filler}; false", free=f"rm {filler}")
    guard = Guard(2, target.actions[2]["fill"], 60)
    assert "the --fill command of node 2 exited" in guard.wait_injected()
    assert Path(filler.format(node=2)).exists()
    guard.release()
    assert (guard.wait_undone(), list(tmp_path.iterdir())) == ("", [])
