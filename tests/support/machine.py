"""Checks for the prerequisites of tests: external programs, the real data set, and mount or network privileges.

A test names its needs with `@pytest.mark.needs("postgres")`. tools/jobs/needs.py installs them for CI.
"""

import functools
import os
import shutil
import socket
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NoReturn

import pytest

SMALL_IMAGE_BYTES = 16 << 20
REAL_EVENTS = "QUORUMLOG_REAL_EVENTS"
POSTGRES_USER = "postgres"  # a server refuses to run as root
BROWSERS = ("chromium", "chromium-browser", "google-chrome")

Probe = Callable[[], str]  # returns why the machine lacks a need, or an empty string


def require(need: str) -> None:
    """Skip the current test if the machine lacks the named prerequisite. With CI=true, fail the test instead."""
    if reason := lacking(need):
        skip_or_fail(reason)


def skip_or_fail(reason: str) -> NoReturn:
    """Skip the current test for the given reason, or fail it if CI=true."""
    if os.environ.get("CI") == "true":
        pytest.fail(reason)
    pytest.skip(f"NOT TESTED: {reason}")


@functools.cache
def lacking(need: str) -> str:
    """Return why the machine lacks the named prerequisite, or an empty string if it is available."""
    return PROBES[need]()


def programs_of_postgres() -> Path | None:
    if initdb := shutil.which("initdb"):
        return Path(initdb).resolve().parent
    return max(Path("/usr/lib/postgresql").glob("*/bin"), default=None)


def find_chromium() -> str | None:
    return next(filter(None, map(shutil.which, BROWSERS)), None)


def _programs(*names: str, source: str) -> Probe:
    return lambda: "" if all(map(shutil.which, names)) else f"this machine lacks {' or '.join(names)} ({source})"


def _postgres() -> str:
    import pwd  # Windows, on which the tests of the kit also run, lacks it

    is_there = programs_of_postgres() and POSTGRES_USER in {user.pw_name for user in pwd.getpwall()}
    return "" if is_there else "this machine lacks PostgreSQL (Debian package postgresql)"


def _privilege(name: str, attempt: Callable[[], None]) -> str:
    from tests.chaos.network import NetworkError

    if os.geteuid() != 0:
        return f"{name} need root"
    try:
        attempt()
    except (OSError, NetworkError) as error:
        return f"this machine permits no {name}: {error}"
    return ""


def _loopbacks() -> str:
    try:
        socket.create_server(("127.0.0.2", 0)).close()
    except OSError:
        return "this machine has only one loopback address, as macOS has by default"
    return ""


def cut_the_power_of_an_image() -> None:
    from tests.cluster.images import Images

    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        with Images(directory, [directory / "mounted"], image_bytes=SMALL_IMAGE_BYTES) as images:
            images.cut_power()


def make_a_network() -> None:
    from tests.chaos.network import NamespaceNetwork

    NamespaceNetwork([1]).close()


PROBES: Mapping[str, Probe] = {
    "actionlint": _programs("actionlint", source="conda-forge's package actionlint"),
    "azurite": _programs("azurite-blob", source="`make weekly JOB=stores` installs it"),
    "cc": _programs("cc", source="Debian package gcc"),
    "chromium": lambda: "" if find_chromium() else "this machine lacks Chromium (Debian package chromium)",
    "events": lambda: "" if os.path.isfile(os.environ.get(REAL_EVENTS, "")) else f"{REAL_EVENTS} names no file of order lines",
    "fake-gcs": _programs("fake-gcs-server", source="`make weekly JOB=stores` installs it"),
    "helm": _programs("helm", source="conda-forge's package kubernetes-helm"),
    "java": _programs("java", "javac", source="conda-forge package openjdk"),
    "kcat": _programs("kcat", source="Debian package kcat"),
    "kubectl": _programs("kubectl", source="Debian package kubernetes-client"),
    "mariadb": _programs("mariadbd", "my_print_defaults", source="Debian packages mariadb-server-core and mariadb-client-core"),
    "minio": _programs("minio", source="conda-forge's package minio-server"),
    "mounts": lambda: _privilege("mounts", cut_the_power_of_an_image),
    "networks": lambda: _privilege("networks", make_a_network),
    "node": _programs("node", source="conda-forge package nodejs"),
    "loopbacks": _loopbacks,
    "openssl": _programs("openssl", source="Debian package openssl"),
    "postgres": _postgres,
    "promtool": _programs("promtool", "prometheus", source="Debian package prometheus"),
    "redis": _programs("redis-server", source="Debian package redis-server"),
    "root": lambda: "" if os.geteuid() == 0 else "changing the owner of a file needs root",
    "schemathesis": _programs("schemathesis", source="`make weekly JOB=openapi` installs it"),
    "seaweedfs": _programs("weed", source="conda-forge's package seaweedfs"),
    "systemd": _programs("systemd-analyze", source="Debian package systemd"),
}
