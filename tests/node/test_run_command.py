"""Tests of what `quorumlog node` does before the node runs."""

import sys

import pytest
from click.testing import CliRunner

from quorumlog.node import commands, process
from quorumlog.node.data_directory import open_storage
from quorumlog.node.offline.formatting import format_command
from quorumlog.raft.identity import read_identity


@pytest.fixture
def start(tmp_path, monkeypatch):
    """A function that runs the command with some options, up to the start of the node itself."""
    monkeypatch.setattr(commands, "run_node", lambda config, warnings: 0)
    settings = ["node_id=1", "cluster_id=c", f"data_dir={tmp_path}/data", "voters=1@127.0.0.1:9"]
    settings += [f"{name}_listen=127.0.0.1:0" for name in ("kafka", "peer", "http")]
    return lambda *options: CliRunner().invoke(commands.run_command, [*(f"--set={setting}" for setting in settings), *options])


def identity_in(directory):
    with open_storage(str(directory / "data")) as (_, store):
        return read_identity(store)


def test_a_node_formats_only_on_request_and_only_once(start, tmp_path):
    assert start().exit_code == 0 and not (tmp_path / "data").exists()
    assert start("--format=new-cluster").exit_code == 0
    first = identity_in(tmp_path)
    assert start("--format=any-cluster").exit_code == 0
    second = identity_in(tmp_path)
    assert (first.only_new_cluster, second.only_new_cluster, second.storage_id) == (True, False, first.storage_id)


def test_the_directory_of_another_cluster_is_not_formatted_again(start, tmp_path):
    start("--format=new-cluster")
    refused = start("--format=any-cluster", "--set=cluster_id=other")
    assert refused.exit_code == 1 and "formatted already" in refused.output
    assert identity_in(tmp_path).cluster_id == "c"


@pytest.mark.parametrize(
    ("format_for", "voters", "is_formatted"),
    [
        ("new-cluster", "1@127.0.0.1:9,2@127.0.0.1:10,3@127.0.0.1:11", False),
        ("any-cluster", "1@127.0.0.1:9,2@127.0.0.1:10,3@127.0.0.1:11", True),
        ("any-cluster", "1@127.0.0.1:9", False),
    ],
)
def test_logs_that_have_lost_their_store_are_formatted_only_to_join_others(start, tmp_path, format_for, voters, is_formatted):
    (tmp_path / "data/logs/orders-0").mkdir(parents=True)
    result = start(f"--format={format_for}", f"--set=voters={voters}")
    assert (result.exit_code, "quorumlog rebuild" in result.output) == ((0, False) if is_formatted else (1, True))
    assert (identity_in(tmp_path) is not None) == is_formatted


@pytest.mark.parametrize("option", ["--voters", "--config"])
@pytest.mark.parametrize(("voters", "is_formatted"), [([1], False), ([1, 2, 3], True)])
def test_format_refuses_the_logs_of_an_only_voter_that_have_lost_their_store(tmp_path, option, voters, is_formatted):
    (tmp_path / "data/logs/orders-0").mkdir(parents=True)
    addresses = ",".join(f"{voter}@127.0.0.1:{voter}" for voter in voters)
    listeners = "".join(f'{name}_listen = "127.0.0.1:0"\n' for name in ("kafka", "peer", "http"))
    (tmp_path / "node.toml").write_text(f'node_id = 1\ncluster_id = "c"\ndata_dir = "d"\nvoters = "{addresses}"\n{listeners}')
    value = ",".join(map(str, voters)) if option == "--voters" else str(tmp_path / "node.toml")
    result = CliRunner().invoke(format_command, [option, value, f"--data-dir={tmp_path}/data", "--cluster-id=c", "--node-id=1"])
    assert (result.exit_code, "quorumlog rebuild" in result.output) == ((0, False) if is_formatted else (1, True))
    assert (identity_in(tmp_path) is not None) == is_formatted


def test_the_first_users_come_from_the_environment(start, monkeypatch):
    saved = []
    monkeypatch.setattr(
        "quorumlog.node.controller.first_users.save_first_users", lambda store, users: saved.extend(users.changes)
    )
    monkeypatch.setenv("QUORUMLOG_ADD_SCRAM", "SCRAM-SHA-256=[name=a,password=secret] SCRAM-SHA-256=[name=b,password=secret]")
    assert start("--format=new-cluster").exit_code == 0 and len(saved) == 2


def test_an_installation_without_bytecode_gets_the_command_that_compiles_it(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(sys, "pycache_prefix", str(tmp_path))
    process._warn_without_bytecode()
    assert "-m compileall" in caplog.text


@pytest.mark.parametrize("is_compiled", [True, False])
def test_a_node_says_if_it_lacks_the_compiled_modules(monkeypatch, caplog, is_compiled):
    monkeypatch.setattr(process, "is_compiled", lambda: is_compiled)
    process._warn_without_build()
    assert ("C compiler" in caplog.text) is not is_compiled
