"""Tests of host/ on systems that lack a Linux feature. tests/platforms runs the complete product there."""

import errno
import os
import resource
import select
import signal
import socket
import threading
from contextlib import ExitStack
from selectors import EVENT_READ, EVENT_WRITE
from types import SimpleNamespace

import pytest

from quorumlog.host import files, limits, loop, selector, support
from quorumlog.host.disk import RealDisk
from quorumlog.host.object_urls import is_url
from quorumlog.host.ports import StorageError
from quorumlog.host.terminal import call_later
from tests.support.waiting import wait_until

FULL_SYNC = 51


def failing(number):
    def call(*_):
        raise OSError(number, os.strerror(number))

    return call


def like_macos(monkeypatch, fcntl):
    monkeypatch.setattr(files, "_FULL_SYNC", FULL_SYNC)
    monkeypatch.setattr(files, "_fcntl", SimpleNamespace(fcntl=fcntl))


def test_each_sync_of_macos_empties_the_cache_of_the_drive(monkeypatch, tmp_path):
    commands = []
    like_macos(monkeypatch, lambda _fd, command: commands.append(command))
    files.sync_data(7)
    files.sync_file(7)
    files.sync_directory(tmp_path)
    files.flush_drive(str(tmp_path))
    assert commands == [FULL_SYNC] * 4


def test_only_sync_file_falls_back_to_fsync_and_never_after_an_io_error(monkeypatch):
    synced = []
    monkeypatch.setattr(os, "fsync", synced.append)
    like_macos(monkeypatch, failing(errno.ENOTSUP))
    files.sync_file(7)
    with pytest.raises(OSError):
        files.sync_data(8)
    like_macos(monkeypatch, failing(errno.EIO))
    with pytest.raises(OSError):
        files.sync_file(9)
    assert synced == [7]


def test_sync_data_uses_fsync_if_fdatasync_is_missing(monkeypatch):
    synced = []
    monkeypatch.delattr(os, "fdatasync")
    monkeypatch.setattr(os, "fsync", synced.append)
    files.sync_data(7)
    assert synced == [7]


def test_a_file_system_that_cannot_sync_is_named(monkeypatch, tmp_path):
    disk = RealDisk(tmp_path)
    monkeypatch.setattr(os, "fdatasync", failing(errno.EINVAL))
    with pytest.raises(StorageError, match=f"cannot sync files in {tmp_path}: EINVAL"):
        disk.check_syncs()
    disk.close()


def test_a_missing_package_of_the_nodes_is_named(monkeypatch):
    assert support.why_node_unsupported() == ""
    monkeypatch.setattr(support, "find_spec", lambda _name: None)
    assert "needs the package rocksdict" in support.why_node_unsupported()


def test_call_later_works_without_setitimer(monkeypatch):
    """The function runs in the main thread, so that an error from it interrupts a command."""
    before = signal.getsignal(signal.SIGABRT)
    callers = []
    with monkeypatch.context() as patch:
        patch.delattr(signal, "setitimer")
        cancel = call_later(0.01, lambda: callers.append(threading.current_thread()))
    assert wait_until(lambda: callers) == [threading.main_thread()]
    cancel()
    assert signal.getsignal(signal.SIGABRT) == before


@pytest.mark.parametrize(
    ("before", "after"), [((256, -1), [(10_240, -1)]), ((256, 4096), [(4096, 4096)]), ((1024, 4096), []), ((-1, -1), [])]
)
def test_only_a_small_limit_on_open_files_is_raised(monkeypatch, before, after):
    wanted = []
    monkeypatch.setattr(resource, "getrlimit", lambda _kind: before)
    monkeypatch.setattr(resource, "setrlimit", lambda _kind, limit: wanted.append(limit))
    limits.allow_enough_open_files()
    assert wanted == after


def test_a_windows_drive_letter_is_not_a_url_scheme():
    assert [is_url(text) for text in ("C:/backups", "s3://backups")] == [False, True]


def in_use(*_):
    error = PermissionError(errno.EACCES, "Access is denied")
    error.winerror = 5
    raise error


def test_a_file_that_is_in_use_is_replaced_later(monkeypatch):
    attempts, pauses = iter([in_use, in_use, lambda *_: None]), []
    monkeypatch.setattr(os, "replace", lambda source, target: next(attempts)())
    monkeypatch.setattr(files, "time", SimpleNamespace(sleep=pauses.append))
    files.replace_file("new", "old")
    assert len(pauses) == 2


@pytest.mark.parametrize(("replace", "waited_s"), [(in_use, 1.98), (failing(errno.EACCES), 0)])
def test_the_wait_for_a_file_is_bounded_and_only_for_windows(monkeypatch, replace, waited_s):
    pauses = []
    monkeypatch.setattr(os, "replace", replace)
    monkeypatch.setattr(files, "time", SimpleNamespace(sleep=pauses.append))
    with pytest.raises(PermissionError):
        files.replace_file("new", "old")
    assert sum(pauses) == pytest.approx(waited_s)


def test_sockets_beyond_the_limit_of_select_are_watched(monkeypatch):
    def limited(readers, writers, others, timeout_s):
        assert max(len(readers), len(writers)) <= 2
        return select.select(readers, writers, others, timeout_s)

    monkeypatch.setattr(selector, "SOCKETS_PER_CALL", 2)
    monkeypatch.setattr(selector, "select", SimpleNamespace(select=limited))
    with ExitStack() as stack, selector.GroupedSelector() as grouped:
        pairs = [tuple(map(stack.enter_context, socket.socketpair())) for _ in range(5)]
        keys = [grouped.register(ours, EVENT_READ) for ours, _ in pairs]
        assert grouped.select(None) == []
        pairs[4][1].send(b"x")
        keys[2] = grouped.modify(pairs[2][0], EVENT_READ | EVENT_WRITE)
        assert dict(grouped.select(60)) == {keys[2]: EVENT_WRITE, keys[4]: EVENT_READ}


def test_the_loop_without_uvloop_uses_the_selector_for_many_sockets(monkeypatch: pytest.MonkeyPatch) -> None:
    async def is_used() -> bool:
        return bool(grouped.get_map())  # a loop registers the socket that wakes it

    with selector.GroupedSelector() as grouped:
        monkeypatch.setattr(loop, "_uvloop", None)
        monkeypatch.setattr(loop, "Selector", lambda: grouped)
        assert loop.run(is_used())
