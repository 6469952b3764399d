"""Runs the node of a container: as a child process if there is work beside it, such as its first topics, or else in this one."""

import os
import runpy
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NoReturn

import click

from quorumlog.cli.stopping import StopSignals
from quorumlog.host.readiness import unready_reason
from quorumlog.local.cluster import NODE_COMMAND, STOP_TIMEOUT_S
from quorumlog.local.processes import spawn
from quorumlog.node.config import LoadedConfig

from .first_topics import FirstTopics, from_this_machine

PREPARED = Path("/dev/shm/quorumlog-prepared")  # for deploy/healthcheck.sh; writable also in a read-only container
STARTING_S = 0.05  # between two checks, until the node is ready
WATCH_S = 0.2


def become_node(loaded: LoadedConfig, options: Sequence[str], *, on_ready: Callable[[], None]) -> NoReturn:
    """Run `quorumlog node` in this process, which has part of its modules already, and exit with its status.

    `on_ready` is called once, in another thread.
    """

    def announce() -> None:
        while unready_reason(_http_address(loaded)):
            time.sleep(STARTING_S)
        on_ready()

    require_writable(loaded.config.data_dir)
    threading.Thread(target=announce, name="announce", daemon=True).start()
    sys.argv[1:] = ["run", *options]
    runpy.run_module("quorumlog.node", run_name="__main__")
    raise AssertionError("the command exits")


def supervise(
    loaded: LoadedConfig,
    options: Sequence[str],
    variables: Mapping[str, str],
    *,
    first_topics: FirstTopics | None,
    on_ready: Callable[[], None],
    check: Callable[[], None] = lambda: None,
) -> int:
    """Run `quorumlog node` with these options until it ends or a signal stops it, and return its exit status.

    `on_ready` is called once, when the node is ready and has its first topics. `check` is called periodically, and raises an
    exception to stop the node.
    """
    require_writable(loaded.config.data_dir)
    with suppress(OSError):
        PREPARED.unlink()

    def prepare() -> None:
        if first_topics is not None:
            first_topics.create_until_done()
            PREPARED.touch()
        on_ready()

    with StopSignals() as signals, ExitStack() as stack:
        node = spawn([*NODE_COMMAND, "run", *options], None, variables, die_with_parent=True)
        stack.callback(node.wait, STOP_TIMEOUT_S)
        stack.callback(node.terminate)
        checks = [check, *_watch_zookeeper(loaded, stack)]
        is_ready = False
        while not signals.is_set() and not _has_ended(node, WATCH_S if is_ready else STARTING_S):
            if not is_ready and not unready_reason(_http_address(loaded)):
                is_ready = True
                threading.Thread(target=prepare, name="prepare", daemon=True).start()
            for run_check in checks:
                run_check()
    return node.returncode if node.returncode >= 0 else 128 - node.returncode


def _http_address(loaded: LoadedConfig) -> str:
    return str(from_this_machine(loaded.config.http_addresses["http_listen"]))


def _has_ended(node: subprocess.Popen[bytes], wait_s: float) -> bool:
    time.sleep(wait_s)
    return node.poll() is not None


def require_writable(data_dir: str) -> None:
    """Raise ClickException, with the remedies for a container, unless this user can create or write the directory."""
    existing = next(path for path in (Path(data_dir).absolute(), *Path(data_dir).absolute().parents) if os.path.exists(path))
    if not os.access(existing, os.W_OK):
        raise click.ClickException(
            f"cannot write to {data_dir}. The image runs as user 10001, unless --user names another. For a bind mount, run "
            "'sudo chown -R 10001 DIRECTORY' on the host, or give the service the directory's owner as its `user:`, and do not "
            "mount it read-only. Or use a named volume at /var/lib/kafka/data, and set KAFKA_LOG_DIRS to that."
        )


def _watch_zookeeper(loaded: LoadedConfig, stack: ExitStack) -> list[Callable[[], None]]:
    """Return the check that no other broker uses the same ZooKeeper, if Kafka's settings have one."""
    if loaded.from_kafka is None or loaded.from_kafka.zookeeper is None:
        return []
    from .zookeeper import SoleBrokerCheck  # kazoo is needed only here

    sole_broker = SoleBrokerCheck(loaded.from_kafka.zookeeper, name=loaded.config.kafka_advertised)
    stack.callback(sole_broker.close)
    return [sole_broker.check]
