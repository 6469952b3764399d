"""Changes the feature level of a cluster with `quorumlog features`."""

from click.testing import CliRunner

from quorumlog.cli.main import quorumlog
from tests.support.waiting import wait_until

PATIENCE_S = 180  # of one step; a busy machine is not what is judged


def features(bootstrap: str, *words: str) -> None:
    """Run `quorumlog features` with the arguments, and retry while it fails, as it may with a busy controller."""

    def succeeds() -> bool:
        result = CliRunner().invoke(quorumlog, ["features", *words, "--yes", "--bootstrap-server", bootstrap])
        assert result.exit_code == 0, result.output
        return True

    wait_until(succeeds, f"features {words}", timeout_s=PATIENCE_S, pause_s=1, retry_on=AssertionError)
