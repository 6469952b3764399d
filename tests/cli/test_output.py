"""Tests that tables look the same with and without rich, and that frequent commands import no heavy modules."""

import io
import subprocess
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st
from rich.console import Console

from quorumlog.cli.output import PIPE_WIDTH, plain_table, print_rows, table_of
from quorumlog.testing import Cluster

COLUMNS = ("a", "in_sync", "z")
CELLS = st.none() | st.integers() | st.lists(st.integers(0, 9)) | st.text(st.characters(max_codepoint=127)).map(str.strip)


@given(st.lists(st.fixed_dictionaries(dict.fromkeys(COLUMNS, CELLS)), max_size=4))
def test_a_plain_table_is_that_of_rich(rows):
    console = Console(file=io.StringIO(), highlight=False, markup=False, emoji=False, width=PIPE_WIDTH)
    console.print(table_of(rows, COLUMNS))
    assert plain_table(rows, COLUMNS) == console.file.getvalue().splitlines()


def test_wide_characters_keep_the_columns_aligned(capsys):
    print_rows([{"name": "注文", "n": 1}, {"name": "abcd", "n": 2}], "table", ("name", "n"))
    assert capsys.readouterr().out.splitlines()[2:] == ["注文   1", "abcd   2"]


@pytest.mark.process
def test_the_commands_that_scripts_repeat_import_nothing_heavy():
    program = "import sys; from quorumlog.cli.main import quorumlog; quorumlog(standalone_mode=False); print(*sys.modules)"
    with Cluster() as cluster:
        for words in (("topics", "list"), ("cluster", "status")):
            command = [sys.executable, "-c", program, *words, "--bootstrap-server", cluster.bootstrap_servers]
            modules = subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout.split()
            assert not {"rich", "confluent_kafka", "kio", "asyncio", "google.protobuf", "quorumlog.metadata"} & set(modules)
