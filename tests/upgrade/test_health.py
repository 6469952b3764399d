"""Tests what `cluster health` says about a node of the last release, as during a rolling upgrade."""

import subprocess
from pathlib import Path

import pytest

from .released import WORKING_TREE, Program, running

pytestmark = [pytest.mark.process, pytest.mark.slow]


def test_an_old_node_is_named_and_an_option_lets_the_upgrade_continue(released: Program, tmp_path: Path) -> None:
    with running(released, tmp_path) as cluster:
        command = [WORKING_TREE.python, "-m", "quorumlog", "cluster", "health", "-b", cluster.bootstrap_servers]
        subprocess.run([*command, "--wait", "60", "--allow-unchecked"], check=True, timeout=120)
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode == 1
    assert done.stdout.splitlines()[1:] == [
        "not checked: the clock, logs and limits of node 1: its version is too old to report them"
    ]
