"""Extracts and runs the fenced code blocks of a documentation page. CONTRIBUTING.md explains the kinds of block."""

import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The pages that a reader follows on a running cluster, and that show the output of their commands.
TUTORIALS = [
    *(ROOT / "docs" / "guides" / f"{name}.md" for name in ("testing", "produce-and-consume", "retries-and-jobs", "protect-data")),
    ROOT / "docs" / "guides" / "topics-in-git.md",
    *(ROOT / "docs" / "features" / f"{name}.md" for name in ("transactions", "compaction", "streams")),
]
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
SEPARATOR = "=== next block ==="
TIMEOUT_S = 240


@dataclass(frozen=True)
class Shell:
    """The settings for running a page's commands: a prefix for `bash`, the standard input, and a timeout."""

    launcher: Sequence[str] = ()
    stdin: int | None = None
    timeout_s: float = TIMEOUT_S


def blocks(page: str, language: str) -> list[str]:
    return [
        code for block_language, code in BLOCK.findall((ROOT / page).read_text(encoding="utf-8")) if block_language == language
    ]


def follow(text: str, directory: Path, environment: Mapping[str, str], shell: Shell | None = None) -> None:
    """Run a documentation page's code blocks in one shell, and assert that they succeed and print what the page shows.

    Python blocks are saved as files.
    """
    script, expected = _script_of(text)
    outputs = _run(script, directory, environment, shell or Shell()).split(f"{SEPARATOR}\n")[1:]
    for shown, output in zip(expected, outputs, strict=True):
        pattern = ".*".join(re.escape(part.strip()) for part in shown.split("..."))
        assert re.fullmatch(pattern, output.strip(), re.DOTALL), f"the page shows\n{shown}\nbut the commands print\n{output}"


def _script_of(text: str) -> tuple[str, list[str]]:
    """Convert a page's code blocks to a shell script, and return it with the expected output of each `sh` block."""
    script, expected = [], []
    for language, code in BLOCK.findall(text):
        if language == "python":
            name = re.match(r"# (\w+\.py)\n", code)
            assert name, f"a Python block must begin with the name of its file:\n{code}"
            script.append(f"printf %s {shlex.quote(code)} > {name[1]}")
        elif language == "sh":
            script.append(f"echo {SEPARATOR}\n{code}")
            expected.append("...")
        elif language == "text":
            expected[-1] = code
    assert expected, "the page has no block of the language sh"
    return "\n".join(script), expected


def _run(script: str, directory: Path, environment: Mapping[str, str], shell: Shell) -> str:
    """Run a bash script, kill its leftover background processes, and return its standard output."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("QUORUMLOG_", "PYTEST_"))}
    known = inherited | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", **environment}
    command, output = [*shell.launcher, "bash", "-euxo", "pipefail", "-c", script], directory / "output.txt"
    with (
        output.open("w") as file,
        subprocess.Popen(command, cwd=directory, env=known, stdin=shell.stdin, stdout=file, process_group=0) as process,
    ):
        try:
            status = process.wait(shell.timeout_s)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    assert status == 0, f"a command ended with status {status}; the standard error names it. Output:\n{output.read_text()}"
    return output.read_text()
