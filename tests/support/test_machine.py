"""Tests that a test with missing prerequisites is skipped with a reason locally, and fails in CI."""

import pytest

from tests.support import machine


def refuses() -> None:
    raise OSError("mount: permission denied")


@pytest.fixture(autouse=True)
def as_root(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr(machine, "cut_the_power_of_an_image", refuses)
    monkeypatch.setattr(machine, "make_a_network", lambda: None)
    monkeypatch.setattr(machine, "lacking", lambda need: machine.PROBES[need]())
    monkeypatch.delenv("CI", raising=False)


def test_a_container_without_privileges_skips_what_needs_them() -> None:
    machine.require("networks")
    with pytest.raises(pytest.skip.Exception, match="NOT TESTED: this machine permits no mounts: mount: permission denied"):
        machine.require("mounts")


def test_ci_fails_if_a_test_cannot_run(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CI", "true")
    with pytest.raises(pytest.fail.Exception, match="permits no mounts"):
        machine.require("mounts")


def test_a_user_without_root_skips(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    with pytest.raises(pytest.skip.Exception, match="networks need root"):
        machine.require("networks")


def test_a_missing_program_is_named_with_its_package(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "")
    with pytest.raises(pytest.skip.Exception, match=r"lacks redis-server \(Debian package redis-server\)"):
        machine.require("redis")
