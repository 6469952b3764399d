"""A simulated on-call operator, which watches one alert and runs the commands of its runbook entry."""

import os
import re
import shlex
import subprocess
import sys
import time
import tomllib
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext

from click.testing import CliRunner, Result

from quorumlog.cli.main import quorumlog
from quorumlog.testing import Controls
from tests.runbook.alerts import EXPRESSIONS, Prometheus, expression_of
from tests.runbook.pages import Entry
from tests.support.waiting import wait_until

PROGRAM = (sys.executable, "-P", "-c", "from quorumlog.cli.main import main; main()")
TIMEOUT_S = 90
QUIET_S = 2.5  # two scrapes
PAUSE_S = 0.25
PLACEHOLDER = re.compile(r"\b[A-Z][A-Z_]+\b")


@contextmanager
def _terminal_with(answer: str) -> Iterator[int]:
    """Yield the file descriptor of a terminal on which an answer has been typed."""
    keyboard, terminal = os.openpty()
    try:
        os.write(keyboard, answer.encode())
        yield terminal
    finally:
        os.close(keyboard)
        os.close(terminal)


class Operator:
    """A simulated on-call operator that follows one runbook entry on one cluster."""

    def __init__(self, entry: Entry, cluster: Controls, prometheus: Prometheus | None, range_s: int) -> None:
        self.entry = entry
        self.commands_run: set[str] = set()
        self.has_seen_symptom = False
        self.has_seen_recovery = False
        self._cluster = cluster
        self._prometheus = prometheus
        self._alert = expression_of(entry.name, range_s) if entry.name in EXPRESSIONS else None
        self._variables = {"QUORUMLOG_BOOTSTRAP_SERVER": cluster.bootstrap_servers}

    # --- steps

    def run(
        self,
        command: str,
        *arguments: object,
        fill: dict[str, object] | None = None,
        status: int = 0,
        answer: str = "",
        shows: str = "",
    ) -> str:
        """Run a runbook command, check its exit status and that its output contains `shows`, and return the output.

        `fill` replaces the placeholders and the example values. `arguments` are those that the page leaves to the reader.
        """
        line = command
        for placeholder, value in sorted((fill or {}).items(), key=lambda pair: -len(pair[0])):
            assert placeholder in command, f"`{command}` has no {placeholder}"
            line = line.replace(placeholder, shlex.quote(str(value)))
        assert not set(PLACEHOLDER.findall(command)) - set(fill or {}), f"`{command}` has a placeholder without a value"
        words = [*PROGRAM, *shlex.split(line)[1:], *map(str, arguments)]
        with _terminal_with(answer) if answer else nullcontext(subprocess.DEVNULL) as stdin:
            result = subprocess.run(
                words,
                stdin=stdin,
                env=os.environ | self._variables,
                capture_output=True,
                text=True,
                timeout=TIMEOUT_S,
                check=False,
            )
        output = " ".join((result.stdout + result.stderr).split())
        print(f"$ {line}", *arguments, f"\n{result.stdout}{result.stderr}")
        assert result.returncode == status, f"`{line}` has the status {result.returncode}: {output}"
        assert shows in output, f"`{line}` does not show {shows!r}: {output}"
        self.commands_run.add(command)
        return output

    def do(self, *words: object, answer: str | None = None) -> str:
        """Run a `quorumlog` command for a step that the runbook gives only in prose, and return its output.

        The command must succeed.
        """
        result = self._invoke(*words, answer=answer)
        assert result.exit_code == 0, f"{words}: {result.output} {result.exception!r}"
        return result.stdout

    def set_targets(self, nodes: Sequence) -> None:
        """Make the given nodes the only scrape targets of Prometheus."""
        self._prometheus.discover(nodes)

    def read_settings(self) -> dict[str, object]:
        """Return the node settings from the TOML block on the page that the runbook entry links to."""
        (block,) = set(re.findall(r"```toml\n(.*?)```", self.entry.reachable_text, re.DOTALL))
        return tomllib.loads(block)

    # --- symptoms

    def sees_alert(self, *, unhealthy: str | None = None) -> None:
        """Wait until the entry's alert fires, and until `cluster health` is unhealthy with the reason `unhealthy`."""
        assert self._alert or unhealthy
        if self._alert:
            self.sees(self._alert)
        if unhealthy:
            self.sees_health(unhealthy, status=1)
        self.has_seen_symptom, self.has_seen_recovery = True, False

    def sees_recovery(self, *, lost_nodes: int = 0) -> None:
        """Wait until the alert has stopped firing, the nodes are being scraped, and the cluster is healthy."""
        assert self.has_seen_symptom, "the symptom must be seen first"
        self.sees_no_alert(lost_nodes=lost_nodes)
        self.sees_health("all in sync", status=0)
        self.has_seen_recovery = True

    def sees_no_alert(self, *, lost_nodes: int = 0, quiet_s: float = QUIET_S) -> None:
        """Wait until the alert has not fired for `quiet_s` seconds while all nodes but `lost_nodes` were scraped."""
        if not self._alert:
            return
        noisy_at = time.monotonic()

        def problem() -> object:
            nonlocal noisy_at
            is_scraped = self._prometheus.has_scraped(len(self._cluster.nodes) - lost_nodes)
            if firing := self._prometheus.query(self._alert) if is_scraped else "a node is not scraped":
                noisy_at = time.monotonic()
            return firing or time.monotonic() < noisy_at + quiet_s

        _wait_while(problem, f"{self.entry.name} does not end")

    def sees(self, expression: str) -> None:
        """Wait until a PromQL expression returns at least one series."""
        _wait_while(lambda: not self._prometheus.query(expression), f"no result of {expression}")

    def sees_health(self, text: str, *, status: int) -> None:
        """Wait until `cluster health` has this exit status, and shows the text."""

        def problem() -> str | None:
            result = self._invoke("cluster", "health")
            output = " ".join(result.output.split())
            return None if result.exit_code == status and text in output else output or repr(result.exception)

        _wait_while(problem, f"`cluster health` does not show {text!r} with the status {status}")

    def _invoke(self, *words: object, answer: str | None = None) -> Result:
        """Run a `quorumlog` command in this process, which is faster than a subprocess, and return its result."""
        return CliRunner(env=self._variables).invoke(
            quorumlog, [str(word) for word in words], input=answer, prog_name="quorumlog"
        )


def _wait_while(problem: Callable[[], object], complaint: str) -> None:
    wait_until(lambda: not problem(), lambda: f"{complaint}: {problem()}", timeout_s=TIMEOUT_S, pause_s=PAUSE_S)
