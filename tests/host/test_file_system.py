"""Tests that `syncfs` is trusted only as far as the kernel reports its errors."""

import errno
import os
from contextlib import closing
from types import SimpleNamespace

import pytest

from quorumlog.host import file_system
from quorumlog.host.file_system import FileSystem

EXT4, XFS = 0xEF53, 0x58465342


def opened(monkeypatch, directory, release, kind):
    """Return the file system of the directory as if it had this type, on a kernel whose `syncfs` never fails."""
    monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(sysname="Linux", release=release))
    monkeypatch.setattr(file_system, "_type_of", lambda _fd: kind)
    monkeypatch.setattr(file_system, "_libc", lambda: SimpleNamespace(syncfs=lambda _fd: 0))
    return closing(FileSystem(str(directory)))


@pytest.mark.parametrize(("release", "can_sync"), [("5.15.0-91-generic", False), ("5.17.0", True), ("6.1.0-18-amd64", True)])
def test_an_old_kernel_syncs_each_file(monkeypatch, tmp_path, release, can_sync):
    with opened(monkeypatch, tmp_path, release, XFS) as system:
        assert system.can_sync is can_sync


def test_an_ext4_that_has_shut_down_fails_the_sync_on_a_kernel_that_hides_it(monkeypatch, tmp_path):
    def fail(_fd):
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(os, "fsync", fail)
    with opened(monkeypatch, tmp_path, "6.13.0", EXT4) as system:
        system.sync()
    with opened(monkeypatch, tmp_path, "6.12.9", EXT4) as system, pytest.raises(OSError, match="Input/output"):
        system.sync()
