"""Tests of the top-level `quorumlog` command: help, delegation to the node program, startup imports and errors."""

import contextlib
import os
import subprocess
import sys
import time
from importlib.metadata import version
from pathlib import Path
from unittest import mock

import click
import pytest
from click.testing import CliRunner

from quorumlog.admin.transport import Transport
from quorumlog.cli.main import COMMANDS
from quorumlog.cli.options import confirm_removal
from quorumlog.cli.output import watch_option
from quorumlog.node.__main__ import main as node_program
from tests.cli.conftest import Run

INVALID_ARGUMENT = """
import errno, sys
from quorumlog.cli import main
from quorumlog.host import terminal

def command(**_options):
    sys.stdin.read()
    print("a record")
    raise OSError(errno.EINVAL, "Invalid argument")

terminal._msvcrt, main.quorumlog = True, command
main.main()
"""
CLOSED_PIPE = """
import errno, io, os, stat, sys
from quorumlog.cli import main
from quorumlog.host import terminal

class Pipe(io.FileIO):
    errors_left = [errno.{first_error}]

    def write(self, data):
        if data and stat.S_ISFIFO(os.fstat(1).st_mode):
            raise OSError(self.errors_left.pop() if self.errors_left else errno.EINVAL, "closed")
        return len(data)

terminal._msvcrt, sys.stdout = True, io.TextIOWrapper({buffer}(Pipe(1, "w", closefd=False)))
main.main()
"""


def test_help_lists_every_command(run: Run) -> None:
    """`quorumlog --help` lists all commands, including those that are imported lazily."""
    result = run("--help")
    assert result.exit_code == 0
    for command in [*COMMANDS, "format", "recover", "node", "rebuild", "voters"]:
        assert f"  {command} " in result.output


@pytest.mark.parametrize("command", sorted(COMMANDS))
def test_every_lazily_imported_command_can_be_loaded(run: Run, command: str) -> None:
    """Each entry in the table of lazily imported commands loads, and prints its help."""
    result = run(command, "--help")
    assert result.exit_code == 0, result.output
    assert result.output.startswith(f"Usage: quorumlog {command}")


def test_the_version_option_prints_a_version(run: Run) -> None:
    assert run("--version").output == f"quorumlog, version {version('quorumlog')}\n"


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_each_shell_gets_a_completion_script(run: Run, shell: str) -> None:
    """`quorumlog completion` prints a script for bash, zsh or fish that gets its completions from the program."""
    result = run("completion", shell)
    assert result.exit_code == 0
    assert "_QUORUMLOG_COMPLETE" in result.output


def test_unknown_words_are_usage_errors(run: Run) -> None:
    """An unknown command or a missing argument gives exit status 2."""
    assert run("nonsense").exit_code == 2
    assert run("topics", "create").exit_code == 2


@pytest.mark.parametrize(
    ("words", "handed_over"),
    [
        (
            ["format", "--data-dir", "D", "--cluster-id", "C", "--node-id", "1"],
            ["format", "--data-dir", "D", "--cluster-id", "C", "--node-id", "1"],
        ),
        (["node", "--config", "F", "--set", "rack=a"], ["run", "--config", "F", "--set", "rack=a"]),
        (["rebuild", "--data-dir", "D"], ["rebuild", "--data-dir", "D"]),
        (["recover", "--from", "U"], ["restore", "--from", "U"]),
        (["node", "--help"], ["run", "--help"]),
    ],
)
def test_node_commands_become_the_node_program(
    run: Run, monkeypatch: pytest.MonkeyPatch, words: list[str], handed_over: list[str]
) -> None:
    """Commands such as `node` and `format` exec the node program, and pass their options on unchanged."""
    calls: list[tuple[str, list[str]]] = []
    monkeypatch.setattr(os, "execv", lambda program, command: calls.append((program, command)))
    run(*words)
    assert calls == [(sys.executable, [sys.executable, "-P", "-m", "quorumlog.node", *handed_over])]


@pytest.mark.parametrize(
    ("word", "shown"),
    [("run", "node"), ("restore", "recover"), ("format", "format"), ("rebuild", "rebuild"), ("voters", "voters")],
)
def test_the_node_program_shows_the_user_facing_command_name(word: str, shown: str) -> None:
    """The node program's help and usage errors show the `quorumlog` command that the user typed."""
    for words in ([word, "--help"], [word, "--nonsense"]):
        assert f"Usage: quorumlog {shown} [OPTIONS]" in CliRunner().invoke(node_program, words).output


def test_help_imports_nothing_heavy() -> None:
    """Importing the CLI loads no Kafka client, rich, cryptography or asyncio, so that shell completion starts quickly."""
    script = "import sys, quorumlog.cli.main; print(*sys.modules)"
    output = subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True).stdout
    assert not {"confluent_kafka", "rich", "cryptography", "asyncio", "tenacity"} & set(output.split())


def test_a_command_gives_up_after_its_time(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    """`--timeout` ends a command even while it is blocked in a loop that catches exceptions and retries."""

    def wait(*_words: object) -> None:
        while True:
            with contextlib.suppress(Exception):
                time.sleep(60)

    monkeypatch.setattr(Transport, "contact", wait)
    result = run("topics", "list", "--timeout", 0.1)
    assert result.exit_code == 1 and result.output.startswith("Error: no result within 0.1 s")
    assert run("topics", "list", "--timeout", 0).exit_code == 2


def test_a_deletion_is_confirmed_on_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    """A deletion prompts only on a terminal without `--yes`, and never proceeds in a dry run."""
    questions: list[str] = []
    monkeypatch.setattr(click, "confirm", lambda text, **_how: questions.append(text))
    for is_terminal, dry_run, yes, result in (
        (True, False, False, True),
        (True, False, True, True),
        (False, False, False, True),
        (True, True, True, False),
    ):
        monkeypatch.setattr(sys, "stdin", mock.Mock(**{"isatty.return_value": is_terminal}))
        assert confirm_removal("a", dry_run=dry_run, yes=yes) is result
    assert questions == ["Delete a?"]


def test_a_command_runs_again_while_it_is_watched(capsys: pytest.CaptureFixture[str]) -> None:
    """With `--watch`, a command repeats until Ctrl-C, even after an error."""
    results = iter([None, click.ClickException("no answer"), None, KeyboardInterrupt()])

    @watch_option
    def command() -> None:
        click.echo("a result")
        if error := next(results):
            raise error

    command(watch_s=0.001)
    assert capsys.readouterr().out == "a result\na result\nError: no answer\na result\na result\n"


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize(("words", "message"), [("status", "no cluster in "), ("up", "cannot use ")])
def test_known_failures_are_one_line(tmp_path: Path, words: str, message: str) -> None:
    """A missing cluster or an unusable directory gives a one-line error and exit status 1, without a traceback."""
    (tmp_path / "file").touch()
    place = tmp_path if words == "status" else tmp_path / "file" / "deeper"
    command = [sys.executable, "-m", "quorumlog.cli.main", "local", words, "--dir", str(place)]
    result = subprocess.run(command, check=False, capture_output=True, text=True)
    assert result.returncode == 1
    assert result.stderr.startswith(f"Error: {message}") and result.stderr.count("\n") == 1


@pytest.mark.extended
@pytest.mark.parametrize("is_closed", [False, True])
def test_an_invalid_argument_is_silent_only_if_the_output_is_closed(is_closed: bool) -> None:
    """On Windows, an EINVAL error is reported unless standard output is closed.

    Windows uses EINVAL both for a closed pipe and for real errors, such as a time before 1970.
    """
    command = [sys.executable, "-E", "-c", INVALID_ARGUMENT]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        if is_closed:
            process.stdout.close()
        output, errors = process.communicate(timeout=60)
    assert process.returncode == 1
    assert (output, errors) == (("", "") if is_closed else ("a record\n", "Error: a system call failed: Invalid argument\n"))


@pytest.mark.extended
@pytest.mark.parametrize("first_error", ["EPIPE", "EINVAL"])
@pytest.mark.parametrize("buffer", ["io.BufferedWriter", ""])
def test_a_closed_pipe_of_windows_is_silent(first_error: str, buffer: str) -> None:
    program = CLOSED_PIPE.format(first_error=first_error, buffer=buffer)
    result = subprocess.run([sys.executable, "-c", program, "--help"], check=False, capture_output=True, text=True, timeout=60)
    assert (result.returncode, result.stderr) == (1, "")
