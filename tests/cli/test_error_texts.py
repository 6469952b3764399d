"""Tests of command error messages: escaped control characters, conflicting options, and line numbers."""

import click
import pytest
from click.testing import CliRunner

from quorumlog.cli.main import LazyGroup, quorumlog
from quorumlog.cli.options import confirm_removal
from quorumlog.testing import Cluster


def refuse():
    raise click.ClickException("other schemas refer to it:\n  \x1b]0;title\x07")


@pytest.mark.parametrize("callback", [refuse, lambda: confirm_removal("\x1b]0;title\x07", dry_run=True, yes=False)])
def test_names_in_messages_do_not_reach_the_terminal_raw(callback):
    result = CliRunner().invoke(LazyGroup(commands=[click.Command("one", callback=callback)]), ["one"], color=True)
    assert result.output.endswith(" \\x1b]0;title\\x07\n") and "\\n" not in result.output


def test_produce_does_not_ignore_one_of_two_inputs(tmp_path, monkeypatch):
    monkeypatch.setattr("quorumlog.cli.produce.admin_of", lambda _: pytest.fail("a connection"))
    (file := tmp_path / "lines").write_text("a\n")
    arguments = ["produce", "orders", "--file", str(file), "--value-file", str(file)]
    result = CliRunner().invoke(quorumlog, arguments)
    assert result.exit_code == 2 and "--file and --value-file exclude each other" in result.output


def test_produce_names_the_line_of_a_record_that_is_too_large():
    with Cluster(1) as cluster:
        topic = cluster.create_topic(partitions=1, configs={"max.message.bytes": "2000"})
        arguments = ["produce", topic, "-b", cluster.bootstrap_servers]
        result = CliRunner().invoke(quorumlog, arguments, input=f"small\n\n{'x' * 5000}\n")
    assert result.exit_code == 1 and f"1 record sent to {topic}" in result.stderr
    assert "1 record was not acknowledged" in result.stderr and result.stderr.endswith(", line 3\n"), result.stderr
