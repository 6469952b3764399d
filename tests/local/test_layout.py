"""Tests that a port in use is refused even on systems that allow overlapping addresses."""

import errno
import socket

import pytest

from quorumlog.local import layout


@pytest.mark.parametrize(("theirs", "ours"), [("0.0.0.0", "127.0.0.1"), ("127.0.0.1", "0.0.0.0")])
def test_a_port_is_not_shared_with_an_overlapping_address(monkeypatch: pytest.MonkeyPatch, theirs: str, ours: str) -> None:
    def bind(_socket: socket.socket, address: tuple[str, int]) -> None:
        """Refuse to bind only if exactly the same address is in use, as macOS and Windows do."""
        if address == (theirs, 19092):
            raise OSError(errno.EADDRINUSE, "in use")

    monkeypatch.setattr(socket.socket, "bind", bind)
    monkeypatch.setattr(layout, "ALLOWS_OVERLAP", True)
    layout.bound_socket(ours, 19093).close()
    with pytest.raises(OSError, match="in use"):
        layout.bound_socket(ours, 19092).close()
