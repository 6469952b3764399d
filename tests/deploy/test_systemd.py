"""Tests that systemd accepts the unit in `deploy/systemd/`, and that its commands and node.env run a cluster."""

import os
import re
import shlex
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import fields
from pathlib import Path

import pytest

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.admin.diagnosis.state import read_state
from quorumlog.local.layout import ReservedPorts
from quorumlog.node.config import ENVIRONMENT_PREFIX, NodeConfig, load_config
from tests.deploy.pages import BIN, ROOT, run_block
from tests.packaging.commands import usage_error_in
from tests.support.waiting import wait_until

FOLDER = ROOT / "deploy" / "systemd"
INSTALLED = "/opt/quorumlog/bin"
UNIT = (FOLDER / "quorumlog.service").read_text(encoding="utf-8")
READY_S = 60.0


def settings() -> dict[str, str]:
    """Return the environment variables that `deploy/systemd/node.env` defines."""
    lines = (FOLDER / "node.env").read_text(encoding="utf-8").splitlines()
    return dict(line.split("=", 1) for line in lines if line and not line.startswith("#"))


def command(name: str, variables: dict[str, str]) -> list[str]:
    """Return the arguments of a unit directive such as ExecStart, with variables expanded as systemd does."""
    [line] = re.findall(rf"^{name}=(.*)$", UNIT, re.MULTILINE)
    return [re.sub(r"\$\{(\w+)\}", lambda match: variables[match[1]], word) for word in shlex.split(line)]


def test_the_unit_uses_only_existing_commands_and_settings() -> None:
    """The unit's commands and settings exist, and node.env configures each of three nodes if its number is changed."""
    variables = settings()
    known = {ENVIRONMENT_PREFIX + one.name.upper() for one in fields(NodeConfig)}
    assert set(variables) <= known | {"QUORUMLOG_ADD_SCRAM"}
    for name in ("ExecStartPre", "ExecStart"):
        program, *words = command(name, variables)
        assert (program, usage_error_in(words)) == (f"{INSTALLED}/quorumlog", "")
    for number in (1, 2, 3):
        own = {name: text.replace("node1", f"node{number}") for name, text in variables.items() if name != "QUORUMLOG_VOTERS"}
        changed = variables | own | {"QUORUMLOG_NODE_ID": str(number)}
        config = load_config(environment=changed)
        assert str(config.voter_addresses[number]) == config.peer_advertised


def test_a_clean_stop_has_the_time_that_it_needs() -> None:
    [stop_s] = re.findall(r"^TimeoutStopSec=(\d+)$", UNIT, re.MULTILINE)
    assert int(stop_s) * 1000 > load_config(environment=settings()).shutdown_timeout_ms


@pytest.mark.needs("systemd")
def test_systemd_accepts_the_unit(tmp_path: Path) -> None:
    """`systemd-analyze verify` finds no unknown setting, invalid value or missing program in the unit."""
    unit = tmp_path / "quorumlog.service"
    unit.write_text(UNIT.replace(INSTALLED, str(BIN)))
    verify = ["systemd-analyze", "verify", "--man=no", str(unit)]
    verified = subprocess.run(verify, check=False, capture_output=True, text=True, timeout=60)
    assert (verified.returncode, verified.stderr) == (0, "")


@contextmanager
def service(number: int, directory: Path, base_port: int, **appended: str) -> Iterator[None]:
    """Run one node on loopback with the systemd unit's commands and node.env, for the duration of the block.

    The format step runs twice, as it would after a restart.
    """
    kafka, peer, http = (f"127.0.0.1:{base_port + offset + number - 1}" for offset in (0, 100, 200))
    own = {"NODE_ID": str(number), "DATA_DIR": str(directory / f"data-{number}"), "HTTP_LISTEN": http}
    own |= {"VOTERS": ",".join(f"{voter}@127.0.0.1:{base_port + 99 + voter}" for voter in (1, 2, 3))}
    for use in ("LISTEN", "ADVERTISED"):
        own |= {f"KAFKA_{use}": f"SASL_SSL://{kafka}", f"PEER_{use}": peer}
    variables = {
        name: text.replace("node1", f"node{number}").replace("/etc/quorumlog", str(directory))
        for name, text in settings().items()
        if number <= 3 or name != "QUORUMLOG_ADD_SCRAM"
    } | {ENVIRONMENT_PREFIX + name: text for name, text in own.items()}
    for name, text in appended.items():
        variables[ENVIRONMENT_PREFIX + name] += text
    prepare, run = (
        [word.replace(INSTALLED, str(BIN)) for word in command(name, variables)] for name in ("ExecStartPre", "ExecStart")
    )
    for _ in range(2):
        subprocess.run(prepare, env=os.environ | variables, check=True, timeout=60)
    with subprocess.Popen(run, env=os.environ | variables) as node:
        try:
            yield
            node.send_signal(signal.SIGTERM)
            assert node.wait(READY_S) == 0
        finally:
            node.kill()


def login_of_admin(directory: Path, port: int) -> dict[str, str]:
    return {
        "bootstrap.servers": f"127.0.0.1:{port}",
        "ssl.ca.location": f"{directory}/certs/ca.pem",
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "admin",
        "sasl.password": (directory / "certs" / "admin-password").read_text().strip(),
    }


def wait_until_healthy(login: dict[str, str]) -> None:
    with Admin(login) as admin:
        wait_until(lambda: check_health(admin, 3).healthy, lambda: check_health(admin, 3).reasons, timeout_s=READY_S, pause_s=0.2)


@pytest.mark.process
@pytest.mark.slow
def test_the_page_leads_to_three_nodes_and_a_fourth(tmp_path: Path) -> None:
    page, also_loopback = "../guides/production.md", {".example": ".example,127.0.0.1"}
    run_block(page, tmp_path, changes=also_loopback)
    with ExitStack() as stack:
        stack.callback((ports := ReservedPorts(4)).release)
        for number in (1, 2, 3):
            stack.enter_context(service(number, tmp_path, ports.base_port))
        login = login_of_admin(tmp_path, ports.base_port)
        (tmp_path / "login").write_text("".join(f"{name}={value}\n" for name, value in login.items()))
        wait_until_healthy(login)
        admin = stack.enter_context(Admin(login))
        run_block(page, tmp_path, {"QUORUMLOG_COMMAND_CONFIG": "login"}, index=1)
        run_block("systemd.md", tmp_path, changes=also_loopback)
        stack.enter_context(service(4, tmp_path, ports.base_port))
        run_block("systemd.md", tmp_path, {"QUORUMLOG_COMMAND_CONFIG": "login"}, index=1)
        assert read_state(admin).node(4).in_sync > 0
        assert admin.quorum.members()[3].role == "learner"


@pytest.mark.extended
@pytest.mark.process
@pytest.mark.slow
def test_an_administrator_who_is_locked_out_sets_a_new_password(tmp_path: Path) -> None:
    """The steps in security.md replace a lost admin password, and a restart does not restore the old one.

    The unit runs the format step, with the first password, at every start.
    """
    run_block("../guides/production.md", tmp_path, changes={".example": ".example,127.0.0.1"})
    with ExitStack() as stack:
        stack.callback((ports := ReservedPorts(4)).release)
        lost = login_of_admin(tmp_path, ports.base_port)
        for number in (2, 3):
            stack.enter_context(service(number, tmp_path, ports.base_port))
        with service(1, tmp_path, ports.base_port):
            wait_until_healthy(lost)

        address = f"127.0.0.1:{ports.base_port + 3}"
        listener = f",PLAINTEXT://{address}"
        with service(
            1, tmp_path, ports.base_port, KAFKA_LISTEN=listener, KAFKA_ADVERTISED=listener, SUPER_USERS=";User:ANONYMOUS"
        ):
            wait_until_healthy(lost)
            replace = [BIN / "quorumlog", "users", "create", "admin", "-b", address, "--replace"]
            subprocess.run(replace, input=b"a new password\n", check=True, timeout=60)

        with service(1, tmp_path, ports.base_port):
            wait_until_healthy(lost | {"sasl.password": "a new password"})
            with Admin(lost) as admin, pytest.raises(AdminError, match="password"):
                admin.topics.create("orders")
