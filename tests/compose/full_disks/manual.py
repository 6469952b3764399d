"""Runs the commands of the manual's section on full disks, and no others."""

import shlex
import subprocess
import sys
from collections.abc import Mapping

from tests.compose.stack import ROOT, Stack
from tests.runbook.pages import commands_in

PAGE = ROOT / "docs" / "operations" / "disks.md"
TIMEOUT_S = 400


def documented_commands() -> set[str]:
    """Return the commands of the page's introduction, and of its section on full disks."""
    introduction, _, rest = PAGE.read_text(encoding="utf-8").partition("\n## Full disks\n")
    return commands_in(introduction + rest.partition("\n## ")[0])


class Manual:
    """An operator on the host, who has only the page."""

    def __init__(self, stack: Stack) -> None:
        self._stack = stack
        self.unused = documented_commands()

    def run(self, command: str, *options: str, values: Mapping[str, object] | None = None, status: int = 0) -> str:
        """Run a command of the page with `values` in place of its examples, check its status, and return its output."""
        words = [*self._words_of(command, values or {}), *options]
        done = subprocess.run(
            [sys.executable, "-P", "-m", *words, "--bootstrap-server", self._stack.bootstrap_servers],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        print(f"$ {shlex.join(words)}\n{'' if 'json' in options else done.stdout}{done.stderr}", flush=True)
        assert done.returncode == status, f"`{command}` has the status {done.returncode}"
        return done.stdout

    def run_on(self, node: int, command: str, *options: str, values: Mapping[str, object] | None = None) -> None:
        """Run a command of the page in a node's container."""
        words = [*self._words_of(command, values or {}), *options]
        print(f"node-{node}$ {shlex.join(words)}\n{self._stack.execute(node, *words)}", flush=True)

    def _words_of(self, command: str, values: Mapping[str, object]) -> list[str]:
        assert command in documented_commands(), f"the page does not have `{command}`"
        self.unused.discard(command)
        return [str(values.get(word, word)) for word in shlex.split(command)]
