"""A smoke test of the web console's benchmark."""

import pytest
from click.testing import CliRunner

from tools.bench.console import command


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.process
@pytest.mark.timeout(300)
@pytest.mark.needs("chromium")
def test_a_quick_run_has_a_figure_for_each_goal():
    result = CliRunner().invoke(command, ["--quick"], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    for words in ("static files", "the nodes, more with", "newest first", "peak memory", "partitions appear", "scrolling"):
        assert any(words in line and "the goal" in line for line in result.output.splitlines()), words
