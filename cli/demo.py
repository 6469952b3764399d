"""`quorumlog demo`: three nodes, a stream of orders, a kill -9 in the middle, and the count of what was lost: 0."""

import contextlib
import sys
import time
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import click
from confluent_kafka import KafkaException
from rich import box
from rich.console import Console
from rich.markup import escape
from rich.padding import Padding
from rich.table import Table

from quorumlog.admin import Admin, AdminError
from quorumlog.admin.metadata import Partition
from quorumlog.admin.observer import Advance
from quorumlog.chaos.demo.check import read_back
from quorumlog.chaos.demo.orders import OrdersError, count_orders_in, made_up_orders, orders_in
from quorumlog.chaos.demo.stream import PRODUCER_COUNT, OrderStream
from quorumlog.chaos.load.ledger import Ledger
from quorumlog.chaos.tally import Tally, tally
from quorumlog.checker.history import HistoryWriter, read_history
from quorumlog.cli.demo_nodes import NODE_COUNT, MemoryNodes, ProcessNodes
from quorumlog.cli.output import printable
from quorumlog.cli.paths import UserPath
from quorumlog.cli.progress import progress
from quorumlog.cli.stopping import StopRequested, StopSignals
from quorumlog.host.support import why_node_unsupported
from quorumlog.host.terminal import wait_readable
from quorumlog.host.waiting import attempts
from quorumlog.local.layout import LocalClusterError, ReservedPorts
from quorumlog.local.scratch import ScratchDirectory

TOPIC = "orders"
HISTORY = "history.jsonl"
PARTITION_COUNT = 6
DEFAULT_RECORDS = 60_000
STREAM_S = 20.0  # how long the orders take when nothing slows them down
WATCHED_STREAM_S = 45.0  # the same with a console
CONSOLE_PORT_OFFSET = 99  # inside the block of ports that is reserved
KILL_AT = 0.35  # the share of the orders after which a node is killed
RETURN_AT = 0.65  # the share after which it is restarted
STEP_TIMEOUT_S = 90.0
CHECK_S = 0.1


class DemoError(Exception):
    """The error for a step of the demo that did not happen in time."""


@click.command()
@click.option(
    "--events",
    type=UserPath(path_type=Path, exists=True, dir_okay=False),
    help="Read the orders from this CSV file, which needs a column CustomerID.",
)
@click.option(
    "--records", type=click.IntRange(min=1000), help=f"Number of orders to send. [default: {DEFAULT_RECORDS}, or all in --events]"
)
@click.option("--console", is_flag=True, help="Watch the demo in the web console. On a terminal, the demo waits for you.")
def demo(events: Path | None, records: int | None, console: bool) -> None:
    """Run three nodes, stream orders through them, and kill one node: no acknowledged order is lost, repeated or reordered.

    \b
    quorumlog demo --records 10000
    quorumlog demo --console
    """
    try:
        total = count_orders_in(events, records) if events else records or DEFAULT_RECORDS
    except OrdersError as error:
        raise click.BadParameter(printable(str(error)), param_hint="--events") from error
    scratch = ScratchDirectory("quorumlog-demo-")
    try:
        with StopSignals() as signals:
            is_good = Story(scratch.path, events, total, signals, is_watched=console).run()
    except (DemoError, AdminError, LocalClusterError, KafkaException) as error:
        click.echo(f"The demo failed: {error}", err=True)
        is_good = False
    except StopRequested:
        scratch.remove()
        click.echo("stopped", err=True)
        sys.exit(1)
    if not is_good:
        scratch.keep()
        click.echo(f"The nodes' logs and data are in {scratch.path}", err=True)
        sys.exit(1)
    scratch.remove()


class Story:
    """One run of the demo: it starts a cluster, streams orders, kills and restarts a node, and prints each step."""

    def __init__(
        self, directory: Path, events: Path | None, total: int, signals: StopSignals, *, is_watched: bool = False
    ) -> None:
        self._console = Console(highlight=False)
        self._began_s = time.monotonic()
        self._directory = directory
        self._signals = signals
        self._is_watched = is_watched
        self._events = events
        self._total = total
        self._ports = ReservedPorts(NODE_COUNT)
        self._closing = contextlib.ExitStack()
        self._advance: Advance = lambda _count: None
        self._shown = 0  # acknowledged orders in the bar

    def run(self) -> bool:
        """Run all steps of the demo, and return whether no guarantee was violated. No process is left running."""
        try:
            self._start_cluster()
            if self._is_watched:
                self._start_console()
            stream = self._start_orders()
            try:
                with progress("orders acknowledged", self._total) as self._advance:
                    victim = self._kill_busiest_node(stream)
                    self._bring_back(victim, stream)
                    self._await_last_acknowledgment(stream)
            finally:
                stream.abort()
            is_good = self._judge(stream)
            with contextlib.suppress(StopRequested):
                self._wait_for_enter("The cluster is still up: look around. Enter ends the demo")
            return is_good
        finally:
            self._closing.close()
            self._ports.release()

    # Steps

    def _start_cluster(self) -> None:
        began_s = time.monotonic()
        self._nodes = self._start_nodes()
        self._bootstrap = self._nodes.bootstrap_servers
        self._say(f"[bold]{NODE_COUNT} nodes[/] are ready after {time.monotonic() - began_s:.1f} s: {self._bootstrap}")
        self._admin = self._closing.enter_context(Admin(self._bootstrap, timeout_s=STEP_TIMEOUT_S))
        self._admin.topics.create(
            TOPIC, partitions=PARTITION_COUNT, replication_factor=NODE_COUNT, configs={"min.insync.replicas": "2"}
        )
        self._say(f"topic [bold]{TOPIC}[/]: {PARTITION_COUNT} partitions on {NODE_COUNT} nodes each, min.insync.replicas=2")
        self._show_leaders()

    def _start_nodes(self) -> ProcessNodes | MemoryNodes:
        if reason := why_node_unsupported():
            self._say(f"the nodes run [bold]in memory[/], because {reason}")
            return MemoryNodes(self._directory, self._ports.base_port, self._closing)
        return ProcessNodes(self._directory, self._ports.base_port, self._closing, self._signals.check, STEP_TIMEOUT_S)

    def _start_console(self) -> None:
        url = self._nodes.start_console(self._ports.base_port + CONSOLE_PORT_OFFSET)
        self._say(f"the console is at [bold]{url}[/]")
        self._wait_for_enter("Open it, and watch the map of the nodes. Enter starts the orders")

    def _start_orders(self) -> OrderStream:
        orders = partial(orders_in, self._events, self._total) if self._events else partial(made_up_orders, self._total)
        pace = self._total / (WATCHED_STREAM_S if self._is_watched else STREAM_S)
        ledger = Ledger(self._closing.enter_context(HistoryWriter(self._directory / HISTORY)))
        stream = OrderStream(self._bootstrap, TOPIC, orders, ledger, partitions=PARTITION_COUNT, pace=pace)
        source = f"from {escape(printable(self._events.name))}" if self._events else "made up"
        how = f"keyed by customer, through {PRODUCER_COUNT} producers: acks=all, idempotent"
        self._say(f"{self._total:,} orders ({source}), {how}")
        stream.start()
        return stream

    def _kill_busiest_node(self, stream: OrderStream) -> int:
        """Kill the node that leads the most partitions, wait until they accept orders again, and return its id."""
        self._wait(stream, lambda: stream.sent >= KILL_AT * self._total, "orders to flow")
        leaders = {partition.number: partition.leader for partition in self._partitions() if partition.leader is not None}
        victim = Counter(leaders.values()).most_common(1)[0][0]
        partitions = sorted(number for number, leader in leaders.items() if leader == victim)
        fail_over = stream.watch_fail_over(partitions)
        self._nodes.kill(victim)
        self._say(f"[bold red]{self._nodes.killing} node {victim}[/], the leader of partitions {_listed(partitions)}")
        self._wait(stream, lambda: not fail_over.pending, f"partitions {_listed(partitions)} to take orders again")
        slowest = max(fail_over.took_s.values())
        self._say(f"[bold green]all partitions take orders again[/] {slowest:.2f} s after the kill, on two nodes")
        self._show_leaders()
        return victim

    def _bring_back(self, victim: int, stream: OrderStream) -> None:
        """Restart the killed node once enough orders were sent, and wait until it is in sync."""
        self._wait(stream, lambda: stream.sent >= RETURN_AT * self._total, "more orders")
        began_s = time.monotonic()
        self._nodes.start(victim)
        self._say(f"node {victim} is [bold]back[/] and ready after {time.monotonic() - began_s:.1f} s; it has to catch up")
        self._wait(stream, self._is_all_in_sync, f"node {victim} to catch up", must_run=False)
        self._say(f"[bold green]node {victim} is in sync[/] on all partitions {time.monotonic() - began_s:.1f} s after its start")

    def _await_last_acknowledgment(self, stream: OrderStream) -> None:
        self._wait(stream, lambda: not stream.is_running, "the last acknowledgments", must_run=False)
        stream.check()
        self._say(f"{stream.sent:,} orders sent, {stream.acknowledged:,} acknowledged, {stream.failed:,} refused")
        waits = ", ".join(f"{wait.longest_s:.2f} s" for wait in stream.waits)
        self._say(f"longest time without an acknowledgment, per producer: {waits}")
        self._show_leaders()

    def _judge(self, stream: OrderStream) -> bool:
        """Read the topic back, print the verdict, and return whether every order was acknowledged and stored correctly."""
        self._say("reading everything back")
        read_back(self._bootstrap, TOPIC, stream.ledger, partitions=PARTITION_COUNT, on_wait=self._signals.check)
        records = tally(read_history(self._directory / HISTORY))
        unanswered = stream.sent - stream.acknowledged
        self._say(f"{records.read:,} records read")
        self._show_verdict(records, unanswered)
        if stream.ledger.last_error:
            self._say(f"last error of a producer: {escape(stream.ledger.last_error)}")
        if not records.verdict.is_clean:
            self._say(f"first anomaly: {escape(records.verdict.anomalies[0].message)}")
        return records.verdict.is_clean and not (records.altered or records.unverified or unanswered)

    # Helpers

    def _partitions(self) -> Sequence[Partition]:
        return self._admin.topics.describe(TOPIC).partitions

    def _is_all_in_sync(self) -> bool:
        return all(len(partition.in_sync) == NODE_COUNT for partition in self._partitions())

    def _wait(self, stream: OrderStream, is_done: Callable[[], bool], what: str, *, must_run: bool = True) -> None:
        """Poll until `is_done` returns True, and update the progress bar meanwhile.

        Raises DemoError after STEP_TIMEOUT_S, or if the stream ends although `must_run` is set.
        """
        for _ in attempts(STEP_TIMEOUT_S, pause_s=CHECK_S):
            if is_done():
                return
            self._signals.check()
            stream.check()
            if must_run and not stream.is_running:
                raise DemoError(f"the orders ended while waiting for {what}")
            shown = self._shown
            self._shown = stream.acknowledged
            self._advance(self._shown - shown)
        raise DemoError(f"{what} did not happen within {STEP_TIMEOUT_S:g} s")

    def _wait_for_enter(self, text: str) -> None:
        """Print `text` and wait for Enter, but only if the demo runs with --console on a terminal."""
        if not (self._is_watched and sys.stdin.isatty()):
            return
        self._say(text)
        while not wait_readable(sys.stdin, CHECK_S):
            self._signals.check()
        sys.stdin.readline()

    def _say(self, text: str) -> None:
        """Print a line of rich markup after the seconds since the demo began."""
        self._console.print(f"[dim]{time.monotonic() - self._began_s:5.1f} s[/]  {text}", soft_wrap=True)

    def _show_leaders(self) -> None:
        rows = self._partitions()
        table = Table(box=box.SIMPLE_HEAD, pad_edge=False)
        table.add_column("partition")
        for row in rows:
            table.add_column(str(row.number), justify="right")
        leaders = ["none" if row.leader is None else f"node {row.leader}" for row in rows]
        table.add_row("leader", *leaders)
        table.add_row("in sync", *(",".join(map(str, sorted(row.in_sync))) for row in rows))
        self._console.print(Padding(table, (0, 0, 0, 9)))

    def _show_verdict(self, records: Tally, unanswered: int) -> None:
        counts = {"lost": records.lost, "twice": records.duplicated, "out of order": records.reordered}
        # The others are shown only if they happened.
        counts |= {name: count for name, count in (("altered", records.altered), ("unanswered", unanswered)) if count}
        style = "bold red" if any(counts.values()) else "bold green"
        self._say(f"[{style}]{', '.join(f'{name}: {count:,}' for name, count in counts.items())}[/]")


def _listed(numbers: Sequence[int]) -> str:
    """Join numbers as in a sentence: "1, 2 and 3"."""
    *others, last = [str(number) for number in numbers]
    return f"{', '.join(others)} and {last}" if others else last
