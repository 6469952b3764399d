"""Tests of finding a process and waiting for its exit on different systems and Python builds."""

import errno
import os
import signal
import subprocess
from pathlib import Path
from unittest.mock import Mock

import pytest

from quorumlog.host.files import ignores_case
from quorumlog.local import processes
from quorumlog.local.processes import find_process, send_signal, wait_gone


def test_waiting_without_pidfd_open(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without `os.pidfd_open`, `wait_gone` still handles running, zombie and reaped processes."""
    monkeypatch.delattr("os.pidfd_open", raising=False)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        assert not wait_gone(process.pid, 0.01)
        process.kill()
        assert wait_gone(process.pid, 60)
    assert wait_gone(process.pid, 0)


@pytest.mark.parametrize("number", [errno.ENOSYS, errno.EPERM])
def test_waiting_if_the_kernel_refuses_pidfd_open(monkeypatch: pytest.MonkeyPatch, number: int) -> None:
    monkeypatch.setattr("os.pidfd_open", Mock(side_effect=OSError(number, "refused")), raising=False)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        assert not wait_gone(process.pid, 0.01)
        process.kill()
        assert wait_gone(process.pid, 60)


def test_a_refused_signal_is_an_error_only_if_the_process_stays(monkeypatch: pytest.MonkeyPatch) -> None:
    """`send_signal` ignores a PermissionError if the process exits soon afterwards.

    macOS refuses a signal to a group whose only process is exiting, and is not a zombie yet.
    """
    monkeypatch.setattr("os.killpg", Mock(side_effect=PermissionError))
    with subprocess.Popen(["sleep", "0.1"]) as exiting:
        send_signal(exiting.pid, signal.SIGKILL)
    monkeypatch.setattr(processes, "EXIT_TIMEOUT_S", 0.01)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as staying, pytest.raises(PermissionError):
        send_signal(staying.pid, signal.SIGKILL)


@pytest.mark.parametrize(("name", "is_found"), [("data", True), ("Data", True), ("DATA", False), ("DaTa", False)])
def test_a_path_in_other_case_matches_only_the_same_file(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, name: str, is_found: bool
) -> None:
    """`find_process` matches a path in different letter case only if it names the same file.

    A symlink imitates a case-insensitive file system.
    """
    (tmp_path / "data").touch()
    if ignores_case(tmp_path):
        is_found = True
    else:
        (tmp_path / "Data").symlink_to("data")
        (tmp_path / "DATA").touch()
    monkeypatch.setattr(processes, "command_line", lambda pid: ["run", str(tmp_path / "data")] if pid == os.getpid() else [])
    assert find_process(["run", str(tmp_path / name)]) == (os.getpid() if is_found else None)
