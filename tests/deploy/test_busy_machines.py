"""Tests that a node accepts the settings that `docs/operations/failed-node.md` proposes for busy machines."""

import re
from pathlib import Path

from quorumlog.node.config import load_config
from tests.deploy.pages import ROOT


def test_a_node_accepts_the_proposed_settings(tmp_path: Path) -> None:
    page = (ROOT / "docs" / "operations" / "failed-node.md").read_text(encoding="utf-8")
    [block] = re.findall(r"^```toml\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    file = tmp_path / "node.toml"
    file.write_text(block)
    least = {"node_id": "1", "cluster_id": "c", "data_dir": "d", "voters": "1@127.0.0.1:1"}
    config = load_config(file=str(file), environment={}, overrides=least)
    usual = load_config(environment={}, overrides=least)
    assert config.session_timeout_ms > usual.session_timeout_ms
    assert config.election_timeout_min_ms > usual.election_timeout_max_ms
