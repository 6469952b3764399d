"""Progress reports, metrics and error handling for commands that run until they are stopped."""

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import click

from quorumlog.admin import AdminError, Servers
from quorumlog.admin.connection import split_address
from quorumlog.admin.records import clients
from quorumlog.cli.options import admin_of
from quorumlog.cli.output import printable

REPORT_S = 10.0  # between two lines about the progress

metrics_option = click.option("--metrics", metavar="HOST:PORT", help="Serve metrics for Prometheus at this address.")


class StatusReporter:
    """A status reporter for a long-running command. It prints changes on stderr at once, and progress every few seconds."""

    def __init__(self) -> None:
        self._state = ""
        self._problem = ""
        self._done = 0  # the count at the last progress line
        self._reported_at = time.monotonic()

    def show(self, *, state: str, problem: str, done: int, doing: str, remark: str = "") -> None:
        """Print the state and the problem if they have changed, and a progress line at most every REPORT_S seconds.

        The progress line has `doing`, the rate at which `done` grows, and `remark`. An empty state is not printed.
        """
        if state and state != self._state:
            self._state = state
            click.echo(state, err=True)
        if problem != self._problem:
            self._problem = problem
            click.echo(f"problem: {printable(problem)}" if problem else "the problem is over", err=True)
        elapsed_s = time.monotonic() - self._reported_at
        if elapsed_s >= REPORT_S and done > self._done:
            line = f"{doing}, {(done - self._done) / elapsed_s:.0f} per second"
            click.echo(f"{line}; {remark}" if remark else line, err=True)
            self._done = done
            self._reported_at = time.monotonic()


def until_end_option[Command: Callable[..., Any]](name: str, text: str) -> Callable[[Command], Command]:
    """Return the flag -e/--until-end, with `text` as its help. The command receives it as `name`."""
    return click.option("-e", "--until-end", name, is_flag=True, help=text)


def serve_metrics[Progress](
    address: str | None, serve: Callable[[str, int], Callable[[Progress], None]]
) -> Callable[[Progress], None]:
    """Start a metrics server with `serve` if there is an address, and return the function that updates the metrics.

    Without an address, the returned function does nothing. Raises UsageError for an invalid address.
    """
    return serve(*metrics_address(address)) if address else lambda _progress: None


def metrics_address(address: str) -> tuple[str, int]:
    """Parse the HOST:PORT of --metrics into host and port. Raises UsageError if it is invalid."""
    host_and_port = split_address(address)
    if host_and_port is None:
        raise click.UsageError(f"--metrics: {address!r} is not HOST:PORT, such as 127.0.0.1:9465")
    return host_and_port


@contextlib.contextmanager
def as_click_errors(*kinds: type[Exception]) -> Iterator[None]:
    """Turn exceptions of these kinds within the block into a ClickException, which prints only their message."""
    try:
        yield
    except kinds as error:
        raise click.ClickException(str(error)) from error


@contextlib.contextmanager
def requiring_extra(extra: str) -> Iterator[None]:
    """Turn an ImportError within the block into an error that tells the user how to install the package's `extra`."""
    try:
        yield
    except ImportError as error:
        raise click.ClickException(f"{error}: {how_to_install(extra)}") from error


def how_to_install(extra: str) -> str:
    """Return the advice for a user who lacks one of the package's extras."""
    return f"run pip install 'PATH[{extra}]', with the path of quorumlog's wheel or source directory"


@contextlib.contextmanager
def requiring_cluster(servers: Servers) -> Iterator[None]:
    """Check that the cluster is reachable and has a quorum, and turn confluent-kafka's errors in the block into AdminError."""
    admin_of(servers).transport.require_advertised()
    with clients.translated(servers):
        yield


def warn_of_wrong_addresses(servers: Servers) -> None:
    """Check the advertised addresses in the background, for a server that also starts without its cluster.

    With SASL, only the server's users can log in. The errors of their requests have the diagnosis.
    """
    if servers.security.uses_sasl:
        return
    admin = admin_of(servers)

    def check() -> None:
        with contextlib.suppress(AdminError):
            admin.transport.require_advertised()

    threading.Thread(target=check, name="first contact", daemon=True).start()
